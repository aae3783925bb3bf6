// An upgrade in the order: what the engine executes around it, and what a restart replays.
#include "consensus/test_level.h"
#include "tests/support/store_fixture.h"

namespace annulus::recovery {
namespace {

using consensus::Versions;

const Versions kNextRelease = Versions::at_level(consensus::kTestLevel);

class StoredUpgrade : public StoreFixture {
 protected:
  std::int64_t increment() {
    const auto body = statemachine::kv_body(statemachine::kv::KvOp::kIncrement, "n", "", 1);
    const std::string reply = replica_->answer(decide({write(body)})).bytes;
    return reply.empty() ? -1 : statemachine::kv::decode_integer(statemachine::kv::bytes(reply));
  }
  void restart_with(const consensus::VersionSupport& support) {
    replica_.reset();
    replica_ = start_on(platter_, support);
  }
};

TEST_P(StoredUpgrade, EachWriteOfATailIsReplayedAtItsOwnLevel) {
  EXPECT_EQ(increment(), 1);
  order_upgrade(kNextRelease);
  EXPECT_EQ(increment(), 3);
  ASSERT_TRUE(replica_->write_root(instance_));
  expect_same_state_after_restart();
  EXPECT_EQ(increment(), 5);
  EXPECT_EQ(replica_->count(statemachine::WorkerCounter::kFeatureLevel), consensus::kTestLevel);
}

TEST_P(StoredUpgrade, AWorkerThatIsBehindStillExecutesAtTheOldLevel) {
  replica_->stalled = {1, 2};
  std::vector<TestCommand> commands;
  for (const char* key : {"a", "b", "c", "d", "e", "f", "g", "h"}) {
    commands.push_back(
        write(statemachine::kv_body(statemachine::kv::KvOp::kIncrement, key, "", 1)));
  }
  decide(commands);
  order_upgrade(kNextRelease);
  replica_->stalled.clear();
  replica_->poll();
  expect_same_state();
}

TEST_P(StoredUpgrade, NothingIsExecutedAfterAnUnknownLevel) {
  EXPECT_EQ(increment(), 1);
  const Versions unknown = Versions::at_level(consensus::kTestLevel + 1);
  order_upgrade(unknown);
  EXPECT_EQ(increment(), -1);
  ASSERT_NE(replica_->exchange.unsupported(), nullptr);
  EXPECT_EQ(*replica_->exchange.unsupported(), unknown);
}

TEST_P(StoredUpgrade, ARootOfAnUnknownLevelIsRefused) {
  order_upgrade(kNextRelease);
  ASSERT_TRUE(replica_->write_root(instance_));
  statemachine::Replica old(0, {.support = {}});
  statemachine::RootToLoad root = replica_->store->catalog().to_load(false);
  EXPECT_FALSE(old.begin_load(std::move(root), consensus::Instance{instance_}));
  EXPECT_TRUE(old.storage().refusal.starts_with("it uses feature level " +
                                                std::to_string(consensus::kTestLevel)))
      << old.storage().refusal;
}

TEST_P(StoredUpgrade, ATailOfARetiredLevelIsRefused) {
  EXPECT_EQ(increment(), 1);
  order_upgrade(kNextRelease);
  ASSERT_TRUE(replica_->write_root(instance_));
  restart_with({kNextRelease, kNextRelease});
  EXPECT_FALSE(replica_->load());
  const std::string told = store_messages() + replica_->loader.failure().value_or("");
  EXPECT_NE(told.find("its tail still needs feature level 1"), std::string::npos) << told;
}

INSTANTIATE_TEST_SUITE_P(Engines, StoredUpgrade,
                         testing::Values(StoreSetup{}, StoreSetup{.workers = 3},
                                         StoreSetup{.workers = 3, .execution = "graph"}));

}  // namespace
}  // namespace annulus::recovery
