#include "services/kv/table/kv_audit.h"

#include <gtest/gtest.h>

#include <random>
#include <string>

#include "services/kv/kv_bodies.h"

namespace annulus::statemachine::kv {
namespace {

/// All keys have one tag, so they fill many segments of one class.
class KvAuditTest : public testing::Test {
 protected:
  static constexpr std::uint32_t kKeys = 4'000;

  KvAuditTest() {
    table_.place_by_tag();
    key_class_ = class_of(table_.place_hash(bytes(key_of(0))));
    for (std::uint32_t i = 0; i < kKeys; ++i) put(i, 500);
  }
  static std::string key_of(std::uint32_t number) { return "{tag}" + std::to_string(number); }
  KvTable::Probe probe_of(const std::string& key) const {
    return table_.locate(table_.place_hash(bytes(key)));
  }
  void put(std::uint32_t number, std::size_t value_bytes) {
    const std::string key = key_of(number);
    const std::string value(value_bytes, static_cast<char>(random_()));
    ASSERT_TRUE(table_.store(owner_, probe_of(key), bytes(key), bytes(value)));
  }
  void remove(std::uint32_t number) {
    const std::string key = key_of(number);
    table_.remove(owner_, probe_of(key), bytes(key));
  }
  /// Audits about 260 values of 500 bytes, which is most of a segment.
  std::optional<ContentHash> step() {
    std::int64_t budget = 100'000;
    return table_.audit(key_class_, budget);
  }
  ContentHash finish() {
    while (true) {
      if (const std::optional<ContentHash> hash = step()) return *hash;
    }
  }
  ContentHash maintained() const { return table_.directory().state(key_class_).hash; }

  KvTable table_{1, std::uint64_t{1} << 28U};
  KvTable::Owner owner_;
  std::uint32_t key_class_ = 0;
  std::mt19937 random_{1};
};

TEST_F(KvAuditTest, TakesStepsInProportionToTheBytes) {
  for (int i = 0; i < 10; ++i) ASSERT_FALSE(step());
  EXPECT_EQ(finish(), maintained());
}

TEST_F(KvAuditTest, StopsWithinASegmentOfLongValues) {
  table_.clear(owner_, {});
  for (std::uint32_t i = 0; i < 100; ++i) put(i, 2 * kPieceBytes);
  ASSERT_EQ(table_.directory().places(key_class_).size(), 1U);
  for (int i = 0; i < 20; ++i) ASSERT_FALSE(step());
  EXPECT_EQ(finish(), maintained());
}

TEST_F(KvAuditTest, FollowsWritesSplitsAndMergesBetweenItsSteps) {
  for (std::uint32_t pass = 0; pass < 20; ++pass) {
    const std::uint32_t removals_in_ten = pass % 2 == 0 ? 9 : 1;
    std::optional<ContentHash> hash;
    while (!(hash = step())) {
      for (int i = 0; i < 1'000; ++i) {
        const auto number = static_cast<std::uint32_t>(random_() % kKeys);
        const std::size_t value_bytes =
            random_() % 500 == 0 ? 2 * kPieceBytes : 490 + random_() % 20;
        random_() % 10 < removals_in_ten ? remove(number) : put(number, value_bytes);
      }
    }
    ASSERT_EQ(*hash, maintained()) << "pass " << pass;
  }
  EXPECT_GT(owner_.changes.merged, 0U);
}

TEST_F(KvAuditTest, BeginsAgainWhenItsClassIsEmptied) {
  ASSERT_FALSE(step());
  table_.clear(owner_, {});
  for (std::uint32_t i = 0; i < kKeys; ++i) put(i, 100);
  EXPECT_EQ(finish(), maintained());
}

TEST_F(KvAuditTest, FindsADamagedValueWhereverItLies) {
  for (std::uint32_t number = 0; number < 20; ++number) {
    const std::string key = key_of(number);
    std::byte& damaged = table_.find(probe_of(key), bytes(key))->tail()[7];
    damaged ^= std::byte{1};
    EXPECT_NE(finish(), maintained());
    damaged ^= std::byte{1};
    EXPECT_EQ(finish(), maintained());
  }
}

}  // namespace
}  // namespace annulus::statemachine::kv
