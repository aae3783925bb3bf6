// The ring in which a standby keeps the values that it has received, and the measure of its lag.
#include "consensus/standby/recent_values.h"

#include <gtest/gtest.h>

#include "consensus/standby/standby_lag.h"
#include "dataplane/hash.h"

namespace annulus::consensus {
namespace {

class RecentValuesTest : public testing::Test {
 protected:
  static constexpr std::uint32_t kValueBytes = 1'000'000;
  static constexpr std::uint32_t kHalf = kValueBytes / 2;

  static std::vector<std::byte> bytes_for(std::uint64_t instance) {
    return std::vector<std::byte>(kValueBytes, static_cast<std::byte>(instance));
  }
  void add(std::uint64_t instance, std::uint32_t half, std::uint64_t content_of = 0) {
    const Value value{{}, dataplane::hash_bytes(bytes_for(instance)), kAllPartitions, kValueBytes};
    const std::vector<std::byte> sent = bytes_for(content_of != 0 ? content_of : instance);
    values_.add(Instance{instance}, value, cut(kValueBytes, kHalf, half),
                std::span(sent).first(kHalf));
  }
  bool gives(std::uint64_t instance) {
    LogValue read{.wanted = {Instance{instance}}};
    return values_.has(Instance{instance}) && values_.copy(read, pool_) &&
           std::ranges::equal(read.bytes.bytes(), bytes_for(instance));
  }

  dataplane::BufferPool pool_{1, kValueBytes};
  RecentValues values_;
};

TEST_F(RecentValuesTest, JoinsFragmentsInAnyOrder) {
  add(2, 1);
  add(1, 0);
  add(2, 1);
  EXPECT_FALSE(values_.has(Instance{2}));
  add(2, 0);
  EXPECT_TRUE(gives(2));
  EXPECT_FALSE(values_.has(Instance{1}));
  values_.add(Instance{3}, kNoopValue, {}, {});
  EXPECT_TRUE(values_.has(Instance{3}));
}

TEST_F(RecentValuesTest, DropsAValueWithOtherBytes) {
  add(1, 0);
  add(1, 1, 7);
  EXPECT_FALSE(values_.has(Instance{1}));
  add(1, 0);
  add(1, 1);
  EXPECT_TRUE(gives(1));
}

TEST_F(RecentValuesTest, NeverGivesAnOverwrittenValue) {
  constexpr std::uint64_t kFitting = RecentValues::kBytes / kValueBytes;
  for (std::uint64_t i = 1; i <= kFitting + 2; ++i) {
    add(i, 0);
    add(i, 1);
  }
  EXPECT_FALSE(values_.has(Instance{2}));
  EXPECT_TRUE(gives(3));
  EXPECT_TRUE(gives(kFitting + 2));
}

TEST(StandbyLagTest, CountsFromTheNewestAnswerThatIsCovered) {
  StandbyLag lag;
  lag.note(10, Instance{5});
  lag.note(20, Instance{9});
  lag.on_delivered(Instance{4});
  EXPECT_FALSE(lag.complete_at());
  lag.on_delivered(Instance{8});
  EXPECT_EQ(lag.complete_at(), 10);
  for (Nanos time = 30; time < 1'000; ++time) lag.note(time, Instance(time));
  lag.on_delivered(Instance{500});
  EXPECT_LE(lag.complete_at(), 500);
  lag.on_delivered(Instance{999});
  EXPECT_EQ(lag.complete_at(), 999);
}

}  // namespace
}  // namespace annulus::consensus
