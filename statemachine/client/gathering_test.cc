#include "statemachine/client/gathering.h"

#include <gtest/gtest.h>

#include <optional>
#include <string>

#include "statemachine/services/kv/kv.h"
#include "statemachine/services/kv/kv_bodies.h"

namespace annulus::statemachine {
namespace {

constexpr std::uint8_t kKv = 1;

std::vector<std::unique_ptr<Service>> services() {
  std::vector<std::unique_ptr<Service>> all(2);
  all[kKv] = std::make_unique<kv::KvService>(kv::KvOptions{.limit_bytes = 1u << 20});
  return all;
}

class GatheringTest : public testing::Test {
 protected:
  /// One of two partitions has counted its keys. The sum, once there is one.
  std::optional<std::int64_t> add(std::uint64_t partition, std::uint64_t as_of,
                                  std::int64_t count) {
    const std::string body = kv::body_of({.op = kv::KvOp::kCount});
    const std::string counted = kv::integer(count);
    const kv::Bytes reply = kv::bytes(counted);
    const auto answer = gathering_.add(
        {7, 0}, kKv, kv::bytes(body), consensus::Instance{as_of},
        {consensus::PartitionMask{partition}, CommandStatus::kOk, {reply.begin(), reply.end()}});
    if (!answer) return {};
    return kv::decode_integer(answer->bytes);
  }

  PartitionMap map_{2, services(), {{}, equal_partitions(kv::kKeyClasses, 2)}};
  Gathering gathering_{map_};
};

TEST_F(GatheringTest, AnswersOnceEachPartitionHas) {
  EXPECT_EQ(add(2, 5, 10), std::nullopt);
  EXPECT_EQ(add(2, 5, 10), std::nullopt) << "another replica of the same partition";
  EXPECT_EQ(add(1, 5, 3), 13);
}

TEST_F(GatheringTest, PutsTogetherWhatWasReadAtOneInstance) {
  EXPECT_EQ(add(1, 5, 10), std::nullopt);
  EXPECT_EQ(add(2, 9, 200), std::nullopt) << "the value was ordered twice";
  EXPECT_EQ(add(1, 5, 10), std::nullopt) << "that was before";
  EXPECT_EQ(add(1, 9, 30), 230);
}

}  // namespace
}  // namespace annulus::statemachine
