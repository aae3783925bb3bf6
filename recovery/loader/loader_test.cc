// A restarted replica answers for a class as soon as that one is loaded, and loads a damaged class
// from another store.
#include "recovery/loader/loader.h"

#include <gtest/gtest.h>

#include <algorithm>

#include "tests/support/store_fixture.h"

namespace annulus::recovery {
namespace {

using statemachine::CommandStatus;
using statemachine::kBtree;
using statemachine::kKv;
using statemachine::kReadOnly;
using statemachine::kv::KvOp;

class LoaderTest : public StoreFixture {
 protected:
  LoaderTest() {
    for (int i = 0; i < 4; ++i) write_to_all_services();
    decide({put(last_key_, "wanted"), insert(~std::uint64_t{0}, "wanted")});
    EXPECT_TRUE(replica_->write_root(instance_));
  }

  /// The background reaches its class last.
  const std::string last_key_ = statemachine::key_in_class(statemachine::kv::kKeyClasses - 1);
};

class DemandTest : public LoaderTest {
 protected:
  void expect_early_answer(const TestCommand& read) {
    restart();
    const std::uint32_t units = replica_->loader.units_left();
    const std::uint64_t value = decide({read});
    EXPECT_FALSE(replica_->has_answer(value));
    for (int i = 0; i < 1'000 && !replica_->has_answer(value); ++i) replica_->load_step();
    EXPECT_EQ(replica_->answer(value), (statemachine::Answer{CommandStatus::kOk, "wanted"}));
    EXPECT_EQ(replica_->loader.counters()[LoaderCounter::kUnitsRequested].get(), 1u);
    EXPECT_EQ(replica_->count(statemachine::WorkerCounter::kRunWhileLoading), 1u);
    // The background has begun with as many units as there are jobs.
    EXPECT_GT(replica_->loader.units_left(), units / 2);
    ASSERT_TRUE(replica_->load());
    expect_same_state();
  }
};
INSTANTIATE_TEST_SUITE_P(All, DemandTest, testing::Values(StoreSetup{}, StoreSetup{3}),
                         testing::PrintToStringParamName());

TEST_P(DemandTest, KeyValueReadIsAnsweredWhenItsOwnClassIsLoaded) {
  expect_early_answer({session_, 1, statemachine::kv_body(KvOp::kRead, last_key_), kKv, kReadOnly});
}

TEST_P(DemandTest, BtreeReadIsAnsweredWhenItsOwnClassIsLoaded) {
  namespace btree = statemachine::btree;
  const std::string body = btree::body_of({.op = btree::BtreeOp::kRead, .key = ~std::uint64_t{0}});
  expect_early_answer({session_, 1, statemachine::to_bytes(body), kBtree, kReadOnly});
}

TEST_P(DemandTest, ReadOrLoneWriteGoesBeforeTheClassesThatEarlierWritesWaitFor) {
  constexpr std::uint32_t kClasses = 50;
  const auto write_to_many_classes = [&] {
    std::vector<TestCommand> writes;
    for (std::uint32_t i = 0; i < kClasses; ++i) {
      writes.push_back(put(statemachine::key_in_class(i), "v"));
    }
    decide(writes);
  };
  const auto early_answer = [&](const TestCommand& command) {
    const std::uint64_t value = decide({command});
    const std::uint32_t units = replica_->loader.units_left();
    for (int i = 0; i < 1'000 && !replica_->has_answer(value); ++i) replica_->load_step();
    EXPECT_LT(units - replica_->loader.units_left(), kClasses / 5);
    return replica_->answer(value);
  };
  write_to_many_classes();
  ASSERT_TRUE(replica_->write_root(instance_));
  restart();
  write_to_many_classes();
  EXPECT_EQ(
      early_answer({session_, 1, statemachine::kv_body(KvOp::kRead, last_key_), kKv, kReadOnly}),
      (statemachine::Answer{CommandStatus::kOk, "wanted"}));
  EXPECT_EQ(early_answer(put(statemachine::key_in_class(kClasses - 1), "w")).status,
            CommandStatus::kOk);
  ASSERT_TRUE(replica_->load());
  expect_same_state();
}

TEST_P(DemandTest, BackgroundWaitsForTheOrderButNotForLong) {
  restart();
  const auto run_until = [&](Nanos end) {
    for (; replica_->now < end; replica_->now += kMillisecond) {
      replica_->store->disk().poll();
      replica_->loader.poll(replica_->now, true);
      replica_->turn();
    }
  };
  const std::uint32_t units = replica_->loader.units_left();
  run_until(450 * kMillisecond);
  EXPECT_GE(replica_->loader.units_left(), units - 1);  // The system unit never waits.
  run_until(5 * kSecond);
  EXPECT_TRUE(replica_->loader.is_complete());
}

TEST_P(DemandTest, LoaderNeedsNoTurnWhileItWaitsForAPeer) {
  restart();
  replica_->own.is_own = false;
  // Nobody polls the disk, so no read ends.
  Nanos deadline = 0;
  for (int i = 0; i < 200; ++i) {
    deadline = replica_->loader.poll(replica_->now += kMillisecond, false);
    replica_->turn();
  }
  EXPECT_FALSE(replica_->loader.is_idle());
  EXPECT_EQ(deadline, kNever);
  EXPECT_GT(replica_->engine().poll(replica_->now, 8).deadline, replica_->now);
}

TEST_P(DemandTest, FlippedBitAndLostWriteAreToldApart) {
  const std::uint32_t unit = unit_of_key(last_key_);
  const Extent piece = replica_->store->catalog().units[unit].pieces.at(0);
  const auto expect_stuck = [&](const char* told, const char* not_told) {
    store_messages().clear();
    restart();
    EXPECT_FALSE(replica_->load());
    EXPECT_EQ(replica_->loader.stuck_units(), std::vector{unit});
    EXPECT_EQ(replica_->loader.units_left(), 1u);
    EXPECT_NE(store_messages().find(told), std::string::npos) << store_messages();
    EXPECT_EQ(store_messages().find(not_told), std::string::npos);
  };
  platter_->bytes[piece.end() - 1] ^= std::byte{4};
  expect_stuck(kBitsFlipped, kWriteLost);
  std::fill(&platter_->bytes[piece.offset], &platter_->bytes[piece.end()], std::byte{0});
  expect_stuck(kWriteLost, kBitsFlipped);
}

TEST_P(DemandTest, OnlyTheDamagedClassIsLoadedFromAnotherStore) {
  const auto peer = start_on(std::make_shared<support::Platter>(*platter_));
  peer->own.is_own = false;
  const std::uint32_t unit = unit_of_key(last_key_);
  const Extent piece = replica_->store->catalog().units[unit].pieces.at(0);
  platter_->bytes[piece.end() - 1] ^= std::byte{4};
  restart();
  ASSERT_FALSE(replica_->load());
  replica_->loader.retry({&replica_->own, &peer->own});
  for (int i = 0; i < 100; ++i) {
    peer->store->disk().poll();
    replica_->load_step();
  }
  ASSERT_TRUE(replica_->load());
  expect_same_state();
  EXPECT_EQ(replica_->loader.take_unstored(), std::vector{unit});
  EXPECT_EQ(replica_->loader.counters()[LoaderCounter::kBytesFromPeers].get(), piece.bytes);
}

INSTANTIATE_TEST_SUITE_P(All, LoaderTest,
                         testing::Values(StoreSetup{}, StoreSetup{3}, StoreSetup{3, "bitmap"},
                                         StoreSetup{3, "ranges", kRecoveryModes[1]}),
                         testing::PrintToStringParamName());

TEST_P(LoaderTest, ARootWithoutUnitsGivesTheWorkersNothingToDo) {
  const Catalog empty(replica_->storage().units.count());
  Source origin{.catalog = &empty};
  Loader loader(replica_->storage(), replica_->options);
  loader.begin(origin, {&origin}, GetParam().mode);
  EXPECT_TRUE(loader.is_complete() && loader.is_idle());
}

TEST_P(LoaderTest, CommandsThatArriveDuringALoadGiveTheResultsOfTheirOrder) {
  restart();
  const std::uint64_t first = instance_ + 1;
  const statemachine::Bytes count = statemachine::to_bytes(statemachine::btree::body_of(
      {.op = statemachine::btree::BtreeOp::kCount, .last = ~std::uint64_t{0}}));
  for (int round = 0; round < 6; ++round) {
    EXPECT_FALSE(round == 1 && replica_->loader.is_complete());
    write_to_all_services();
    const statemachine::GroupParts parts{
        {kKv, statemachine::kv_body(KvOp::kIncrement, "n", "", 3)},
        {kKv, statemachine::kv_body(KvOp::kPut, last_key_, std::to_string(round))}};
    decide({write(statemachine::atomic_body(parts), statemachine::kSystemService),
            {session_, 1, count, kBtree, kReadOnly}});
    for (int i = 0; i < 3; ++i) replica_->load_step();
  }
  ASSERT_TRUE(replica_->load());
  EXPECT_EQ(replica_->answers, statemachine::AnswerMap(reference_.answers.lower_bound({first, 0}),
                                                       reference_.answers.end()));
  expect_same_state();
  ASSERT_TRUE(replica_->write_root(instance_));
  expect_same_state_after_restart();
}

}  // namespace
}  // namespace annulus::recovery
