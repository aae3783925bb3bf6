// What a store has committed is what a restart finds, whatever happens to the disk in between.
#include "recovery/store/store.h"

#include <gtest/gtest.h>

#include <cerrno>
#include <map>
#include <random>

#include "recovery/store/scrubber.h"
#include "tests/support/store_fixture.h"

namespace annulus::recovery {
namespace {

class StoreTest : public StoreFixture {
 protected:
  void write_roots(int count) {
    for (int i = 0; i < count; ++i) {
      write_to_all_services();
      ASSERT_TRUE(replica_->write_root(instance_)) << store_messages();
    }
  }
  /// A copy of the platter on which the writes under way are whole, torn or absent.
  std::shared_ptr<support::Platter> after_power_loss(std::mt19937_64& random) const {
    auto copy = std::make_shared<support::Platter>(*platter_);
    support::MemoryDisk disk(copy);
    disk.hold = true;
    for (support::MemoryDisk::Write each : replica_->disk->writes()) {
      disk.start({.write = true,
                  .offset = each.offset,
                  .data = each.data.data(),
                  .bytes = static_cast<std::uint32_t>(each.data.size())});
    }
    disk.lose_power(random);
    return copy;
  }
};
INSTANTIATE_TEST_SUITE_P(All, StoreTest,
                         testing::Values(StoreSetup{}, StoreSetup{3}, StoreSetup{3, "graph"}),
                         testing::PrintToStringParamName());

TEST_P(StoreTest, RestartGivesTheSameStateFromImagesAndTails) {
  for (int round = 0; round < 3; ++round) {
    write_roots(6);
    EXPECT_GT(replica_->store->catalog().piece_bytes, 0u);
    expect_same_state_after_restart();
  }
  EXPECT_NE(replica_->store->catalog().units[unit_of_key("key7")].record.image_cut, 0u);
  EXPECT_EQ(store_messages(), "");
}

TEST_P(StoreTest, RepeatedWriteGetsItsFirstAnswerAfterARestart) {
  const TestCommand increment =
      write(statemachine::kv_body(statemachine::kv::KvOp::kIncrement, "count", "", 5));
  const statemachine::Answer first = replica_->answer(decide({increment}));
  ASSERT_EQ(first.status, statemachine::CommandStatus::kOk);
  for (const bool is_in_image : {false, true}) {
    if (is_in_image) replica_->store->mark_missing(unit_of_key("count"));
    ASSERT_TRUE(replica_->write_root(instance_));
    EXPECT_EQ(replica_->store->catalog().units[unit_of_key("count")].pieces.empty(), is_in_image);
    expect_same_state_after_restart();
    EXPECT_EQ(replica_->answer(decide({increment})), first);
    expect_same_state();
  }
}

TEST_P(StoreTest, FileStaysBoundedWhileTheSameKeysAreWritten) {
  write_roots(100);
  EXPECT_LT(replica_->store->catalog().piece_bytes, 400'000u) << "of 2 MB that were recorded";
  expect_same_state_after_restart();
}

TEST_P(StoreTest, PowerLossAtAnyWriteKeepsTheLastRootOrTheNextOne) {
  write_roots(4);
  std::map<std::uint64_t, std::uint64_t> hashes{{instance_, reference_.hashes().recomputed}};
  std::mt19937_64 random(GetParam().workers);
  support::MemoryDisk& disk = *replica_->disk;
  disk.hold = true;
  int losses = 0;
  for (int round = 0; round < 3; ++round) {
    write_to_all_services();
    hashes[instance_] = reference_.hashes().recomputed;
    replica_->store->demand_root(consensus::Instance{instance_});
    for (int turn = 0; raw(replica_->store->held()) != instance_; ++turn) {
      ASSERT_LT(turn, 10'000);
      replica_->store_step(instance_);
      if (disk.writes().empty() || turn % 4 != 0) continue;
      const auto survivor = start_on(after_power_loss(random));
      ASSERT_GE(survivor->store->held(), replica_->store->held()) << store_messages();
      ASSERT_TRUE(survivor->load()) << store_messages();
      ASSERT_EQ(survivor->hashes().recomputed, hashes.at(raw(survivor->store->held())));
      ++losses;
      disk.complete(random() % disk.writes().size());
    }
  }
  EXPECT_GE(losses, 9);
}

TEST_P(StoreTest, FailedWriteKeepsTheLastRootAndIsTriedAgain) {
  write_roots(2);
  const std::uint64_t held = instance_;
  const std::uint64_t hash = reference_.hashes().recomputed;
  write_to_all_services();
  support::MemoryDisk& disk = *replica_->disk;
  disk.hold = true;
  EXPECT_FALSE(replica_->write_root(instance_));
  while (!disk.writes().empty()) disk.complete(0, -ENOSPC);
  disk.hold = false;
  EXPECT_FALSE(replica_->write_root(instance_));
  EXPECT_EQ(replica_->counters.checkpoint[CheckpointCounter::kFailed].get(), 1u);
  EXPECT_NE(store_messages().find("free some space"), std::string::npos) << store_messages();

  const auto survivor = start_on(std::make_shared<support::Platter>(*platter_));
  EXPECT_EQ(raw(survivor->store->held()), held);
  ASSERT_TRUE(survivor->load());
  EXPECT_EQ(survivor->hashes().recomputed, hash);

  replica_->cut(instance_);  // ends the recording
  write_to_all_services();
  replica_->now += replica_->options.retry_after;
  ASSERT_TRUE(replica_->write_root(instance_));
  expect_same_state_after_restart();
}

TEST_P(StoreTest, DamagedHeadLeavesThePreviousRoot) {
  write_roots(5);
  const std::uint64_t hash = reference_.hashes().recomputed;
  write_roots(1);
  platter_->block(kHeadAt[replica_->store->head().prefix.copy])[100] ^= std::byte{1};
  restart();
  EXPECT_EQ(raw(replica_->store->held()), instance_ - 1);
  ASSERT_TRUE(replica_->load());
  EXPECT_EQ(replica_->hashes().recomputed, hash);
  EXPECT_NE(store_messages().find("torn or damaged"), std::string::npos);
}

TEST_P(StoreTest, ScrubberRewritesADamagedClassFromMemory) {
  write_roots(1);
  const Extent piece = replica_->store->catalog().units[unit_of_key("key7")].pieces.at(0);
  platter_->bytes[piece.end() - 1] ^= std::byte{1};
  Scrubber scrubber(*replica_->store, replica_->storage().units, replica_->options,
                    replica_->counters);
  scrubber.poll(0);
  replica_->now = replica_->options.scrub_every;
  for (int turn = 0; turn < 1'000; ++turn) {
    scrubber.poll(replica_->now += kMillisecond);
    replica_->store_step(instance_);
  }
  EXPECT_EQ(replica_->counters.file[StoreCounter::kDamageFound].get(), 1u);
  EXPECT_NE(store_messages().find(kBitsFlipped), std::string::npos);
  expect_same_state_after_restart();
}

}  // namespace
}  // namespace annulus::recovery
