#include "services/kv/table/kv_sweep.h"

#include <gtest/gtest.h>

#include <string>
#include <vector>

namespace annulus::statemachine::kv {
namespace {

/// A table whose keys all have one hash tag.
struct OneClass {
  OneClass() { table.place_by_tag(); }

  void put(std::uint64_t number, Expiry expiry, std::size_t bytes = 1) {
    const std::string key = "{tag}" + std::to_string(number);
    table.store(owner, table.locate(table.place_hash(as_bytes(key))), as_bytes(key),
                std::vector<std::byte>(bytes), expiry);
  }
  bool tick(std::uint64_t now, bool searches) {
    table.advance(now);
    const auto note = [this](std::uint32_t, Bytes key) { removed.emplace_back(as_text(key)); };
    return sweep_backlog(table, owner, {}, {searches, note});
  }

  KvTable table{1, 256U << 20U};
  KvTable::Owner owner;
  std::vector<std::string> removed;
};

TEST(KvSweepTest, ItKeepsPaceWithTheWritesToOneClassInShortSteps) {
  constexpr std::uint64_t kWritesPerTick = 500;
  OneClass store;
  for (std::uint64_t now = 1; now <= 150; ++now) {
    for (std::uint64_t i = 0; i < kWritesPerTick; ++i) store.put(now * kWritesPerTick + i, now + 5);
    store.removed.clear();
    store.tick(now, false);
    ASSERT_LT(store.owner.keys, 40 * std::int64_t{kWritesPerTick});
    ASSERT_LT(store.removed.size(), 2 * kWritesPerTick);
  }
  for (int searches = 0; store.tick(1'000, true); ++searches) ASSERT_LT(searches, 200);
  EXPECT_EQ(store.owner.keys, 0);
}

TEST(KvSweepTest, ASearchFindsASingleKeyAtOnce) {
  OneClass store;
  for (std::uint64_t i = 0; i < 20'000; ++i) store.put(i, 1 + i);
  for (std::uint64_t now = 1; now <= 20; ++now) {
    EXPECT_FALSE(store.tick(now, true));
    ASSERT_EQ(store.removed.size(), now);
  }
}

TEST(KvSweepTest, WhatItRemovesDoesNotDependOnTheSegments) {
  OneClass few_segments;
  OneClass many_segments;
  for (std::uint64_t i = 0; i < 8'000; ++i) {
    const Expiry expiry = i % 3 == 0 ? 60 : 1 + i % 400;
    few_segments.put(i, expiry);
    many_segments.put(i, expiry, 2'000);
  }
  for (std::uint64_t now = 1; now <= 120; ++now) {
    ASSERT_EQ(few_segments.tick(now, now % 3 == 0), many_segments.tick(now, now % 3 == 0));
  }
  EXPECT_GT(few_segments.removed.size(), 3'000U);
  EXPECT_EQ(few_segments.removed, many_segments.removed);
}

}  // namespace
}  // namespace annulus::statemachine::kv
