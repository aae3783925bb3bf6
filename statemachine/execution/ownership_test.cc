// Every class has exactly one owner, before and after the borders move.
#include "statemachine/execution/ownership.h"

#include <gtest/gtest.h>

#include <vector>

namespace annulus::statemachine {
namespace {

void expect_one_owner_each(const Ownership& ownership, std::uint32_t workers) {
  std::vector<ClassId> ids{kSystemClass, class_id(1, kClassesMax - 1), class_id(2, 5),
                           class_id(200, 0)};
  for (std::uint32_t key_class = 0; key_class < 300; ++key_class) {
    ids.push_back(class_id(1, key_class));
  }
  for (std::uint32_t worker = 0; worker < workers; ++worker) {
    const ClassFilter filter = ownership.filter_of(worker);
    EXPECT_FALSE(filter.has(kSequencerClass));
    for (const ClassId id : ids) {
      ASSERT_EQ(filter.has(id), ownership.owner_of(id) == worker) << raw(id) << " " << worker;
    }
  }
}

void sample_classes(Ownership& ownership, std::uint32_t first, std::uint32_t count) {
  std::vector<IndexEntry> entries;
  for (std::uint32_t i = 0; i < count; ++i) {
    entries.push_back(IndexEntry::make(class_id(1, first + i), 32));
  }
  for (int batch = 0; batch < 1'000; ++batch) ownership.sample(entries);
}

TEST(Ownership, EachClassHasOneOwnerForAnyNumberOfWorkers) {
  for (const std::uint32_t workers : {1, 2, 3, 8, 64}) {
    for (const KeyClasses held : {KeyClasses{0, 255}, KeyClasses{128, 191}, KeyClasses{0, 1}}) {
      Ownership ownership(workers, 3);
      ownership.share(1, held);
      expect_one_owner_each(ownership, workers);
      EXPECT_EQ(ownership.owner_of(class_id(2, 0)), 0u) << "a service that is not shared";
    }
  }
}

TEST(Ownership, HeldClassesAreSpreadEvenly) {
  Ownership ownership(4, 2);
  ownership.share(1, {128, 191});
  for (std::uint32_t i = 0; i < 64; ++i)
    EXPECT_EQ(ownership.owner_of(class_id(1, 128 + i)), i / 16);
  EXPECT_EQ(ownership.owners_of(1, {0, 255}), 0b1111u);
  EXPECT_EQ(ownership.owners_of(1, {159, 160}), 0b0110u);
}

TEST(Ownership, WorkerWithoutClassesOwnsNoneOfAnInterval) {
  Ownership ownership(8, 2);
  ownership.share(1, {0, 1});
  const std::uint64_t owners = std::uint64_t{1} << ownership.owner_of(class_id(1, 0)) |
                               std::uint64_t{1} << ownership.owner_of(class_id(1, 1));
  EXPECT_EQ(ownership.owners_of(1, {0, 1}), owners);
}

TEST(Ownership, EvenLoadMovesNothing) {
  Ownership ownership(4, 2);
  ownership.share(1, {0, 255});
  EXPECT_FALSE(ownership.plan_move());
  sample_classes(ownership, 0, 256);
  EXPECT_FALSE(ownership.plan_move());
}

TEST(Ownership, BusyClassesGetAWorkerEachOnceThePlanIsCarriedOut) {
  Ownership ownership(4, 2);
  ownership.share(1, {0, 255});
  const std::uint32_t version = ownership.version();
  sample_classes(ownership, 10, 4);
  ASSERT_TRUE(ownership.plan_move());
  EXPECT_EQ(ownership.owners_of(1, {10, 13}), 0b0001u);
  ownership.move();
  EXPECT_EQ(ownership.owners_of(1, {10, 13}), 0b1111u);
  EXPECT_NE(ownership.version(), version);
  expect_one_owner_each(ownership, 4);
}

/// Four workers get equally many commands in each of 256 classes, for 20 periods. Returns the times
/// of the last period.
std::vector<std::uint64_t> settled_times(std::uint64_t sequencer_time,
                                         std::uint64_t first_32_cost) {
  Ownership ownership(4, 2);
  ownership.share(1, {0, 255});
  std::vector<std::uint64_t> times;
  for (int period = 0; period < 20; ++period) {
    sample_classes(ownership, 0, 256);
    times = {sequencer_time, 0, 0, 0};
    for (std::uint32_t i = 0; i < 256; ++i) {
      times[ownership.owner_of(class_id(1, i))] += i < 32 ? first_32_cost : 100;
    }
    if (!ownership.plan_move(times)) continue;
    EXPECT_LT(period, 10) << "the borders keep moving";
    ownership.move();
  }
  expect_one_owner_each(ownership, 4);
  return times;
}

TEST(Ownership, CostlyClassesAreSpreadByTheTimeThatTheyTake) {
  constexpr std::uint64_t kEven = (32 * 500 + 224 * 100) / 4;
  EXPECT_LT(std::ranges::max(settled_times(0, 500)), kEven * 115 / 100);
}

TEST(Ownership, TheFirstWorkerGetsFewerClassesForItsTimeAsTheSequencer) {
  constexpr std::uint64_t kEven = (5'000 + 256 * 100) / 4;
  EXPECT_LT(std::ranges::max(settled_times(5'000, 100)), kEven * 115 / 100);
  EXPECT_LT(std::ranges::max(settled_times(20'000, 100)), 20'000U * 115 / 100);
}

}  // namespace
}  // namespace annulus::statemachine
