// A replica that has fetched a part of its state writes that part, and no more.
#include "recovery/store/fetched_units.h"

#include <gtest/gtest.h>

#include "tests/support/store_fixture.h"

namespace annulus::recovery {
namespace {

class FetchedUnitsTest : public StoreFixture {
 protected:
  static constexpr std::uint32_t kClasses = 8;
  static constexpr std::size_t kValueBytes = 3'000;

  /// The replica's last root lies within a piece of the peer.
  FetchedUnitsTest() {
    for (int i = 0; i < 24; ++i) append_to_all_classes();
    EXPECT_TRUE(replica_->write_root(instance_));
    peer_ = start_on(std::make_shared<support::Platter>(*platter_));
    EXPECT_TRUE(peer_->load());
    peer_->own.is_own = false;
    append_to_all_classes();
    EXPECT_TRUE(replica_->write_root(instance_));
    for (int i = 0; i < 3; ++i) append_to_all_classes();
    EXPECT_TRUE(peer_->write_root(instance_));
  }

  /// A record that is replayed twice, or never, changes the state.
  void append_to_all_classes() {
    std::vector<TestCommand> commands;
    for (std::uint32_t c = 0; c < kClasses; ++c) {
      commands.push_back(write(statemachine::kv_body(
          statemachine::kv::KvOp::kAppend, statemachine::key_in_class(c),
          std::string(kValueBytes, static_cast<char>('a' + instance_ % 26)))));
    }
    decide(commands);
    if (peer_ == nullptr) return;
    peer_->push(statemachine::plain_batch(commands, instance_), statemachine::value_id(instance_),
                instance_);
    peer_->poll();
  }
  /// Restarts the replica from the peer's root, and returns the key classes that need an image.
  std::vector<std::uint32_t> fetch() {
    restart();
    EXPECT_TRUE(replica_->load());
    replica_->loader.stop();
    const Catalog& root = *peer_->own.catalog;
    replica_->store->begin_state(root, 2);
    EXPECT_TRUE(replica_->begin_load(root.to_load(false), root.through));
    replica_->loader.begin(peer_->own, {&replica_->own, &peer_->own}, kRecoveryModes[0],
                           &replica_->store->fetched());
    while (replica_->loader.has_other_work()) {
      peer_->store->disk().poll();
      replica_->store->poll(replica_->now, consensus::OrderMark{});
      replica_->load_step();
    }
    EXPECT_TRUE(replica_->load());
    EXPECT_TRUE(replica_->loader.take_has_fetched());
    std::vector<std::uint32_t> unstored = replica_->loader.take_unstored();
    for (const std::uint32_t unit : unstored) replica_->store->mark_missing(unit);
    std::erase_if(unstored, [this](std::uint32_t unit) {
      return !replica_->storage().root.units[unit].summary;
    });
    return unstored;
  }
  std::uint32_t unit(std::uint32_t key_class) const {
    return unit_of_key(statemachine::key_in_class(key_class));
  }
  void expect_durable() {
    ASSERT_TRUE(replica_->write_root(instance_));
    written_ = replica_->counters.file[StoreCounter::kBytesWritten].get();
    append_to_all_classes();
    ASSERT_TRUE(replica_->write_root(instance_));
    expect_same_state_after_restart();
  }

  std::unique_ptr<StoredReplica> peer_;
  std::uint64_t written_ = 0;
};
INSTANTIATE_TEST_SUITE_P(All, FetchedUnitsTest, testing::Values(StoreSetup{}, StoreSetup{3}),
                         testing::PrintToStringParamName());

TEST_P(FetchedUnitsTest, OnlyTheMissedRecordsAreWritten) {
  EXPECT_TRUE(fetch().empty());
  expect_durable();
  EXPECT_GT(written_, 3 * kClasses * kValueBytes);
  EXPECT_LT(written_, 8 * kClasses * kValueBytes);
}

TEST_P(FetchedUnitsTest, NewerImageOfThePeerReplacesTheUnit) {
  peer_->store->mark_missing(unit(2));
  ASSERT_TRUE(peer_->write_root(instance_));
  append_to_all_classes();
  ASSERT_TRUE(peer_->write_root(instance_));
  EXPECT_TRUE(fetch().empty());
  expect_durable();
  const StoredUnit& stored = replica_->store->catalog().units[unit(2)];
  EXPECT_EQ(bytes_of(stored.image), bytes_of(peer_->own.catalog->units[unit(2)].image));
  EXPECT_LT(bytes_of(stored.pieces), 3 * kValueBytes);
}

TEST_P(FetchedUnitsTest, LongTailGivesWayToANewImage) {
  for (int i = 0; i < 60; ++i) append_to_all_classes();
  ASSERT_TRUE(peer_->write_root(instance_));
  const std::vector<std::uint32_t> unstored = fetch();
  for (std::uint32_t c = 0; c < kClasses; ++c) {
    const bool has_peer_image = !peer_->own.catalog->units[unit(c)].image.empty();
    EXPECT_TRUE(has_peer_image || std::ranges::count(unstored, unit(c)) == 1);
  }
  expect_durable();
}

TEST_P(FetchedUnitsTest, PowerLossBeforeTheNextRootKeepsTheOldOne) {
  const std::uint64_t held = raw(replica_->store->held());
  fetch();
  restart();
  EXPECT_EQ(raw(replica_->store->held()), held);
  fetch();
  expect_durable();
}

}  // namespace
}  // namespace annulus::recovery
