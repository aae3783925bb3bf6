// What the key-value service reports for one part of an atomic group that has a budget.
#include <gtest/gtest.h>

#include <string>
#include <string_view>
#include <vector>

#include "services/kv/kv_command_stream.h"
#include "services/kv_service/kv_service.h"
#include "services/redis/body.h"
#include "statemachine/execution/worker/group_budget.h"

namespace annulus::statemachine::kv {
namespace {

class KvPartCost : public testing::Test {
 protected:
  static std::string body_of_script(std::string_view script) {
    const std::vector<std::string_view> words{"eval", script, "0"};
    std::string body(redis::body_bytes(words), '\0');
    redis::encode({}, words, std::as_writable_bytes(std::span{body}));
    return body;
  }
  PartCost cost_of(const std::string& body) {
    std::vector<std::byte> inverse;
    EXPECT_TRUE(service_.make_inverse(0, {nullptr, bytes(body)}, inverse));
    PartCost cost;
    part_cost = &cost;
    const Answer answer = harness_.run(service_, body);
    part_cost = nullptr;
    service_.release_inverse(0, inverse);
    EXPECT_EQ(answer.status, CommandStatus::kOk);
    EXPECT_FALSE(answer.bytes.starts_with("-ERR")) << answer.bytes;
    return cost;
  }

  KvService service_{KvOptions{.limit_bytes = 100'000'000}};
  ServiceHarness harness_;
};

TEST_F(KvPartCost, AScanPaysForEveryKeyThatItLooksAt) {
  const std::string scan = body_of({.op = KvOp::kScan, .value = bytes("none"), .last = kAllKeys});
  const std::uint64_t without_keys = cost_of(scan).work;
  for (int i = 0; i < 1'000; ++i) harness_.run(service_, put_body(std::to_string(i), "v"));
  EXPECT_GT(cost_of(scan).work, without_keys + 1'000 * 300);
}

TEST_F(KvPartCost, ARemovedValueDoesNotCountAsOverwritten) {
  constexpr std::size_t kValueBytes = 500'000;
  harness_.run(service_, put_body("k", std::string(kValueBytes, 'a')));
  EXPECT_GE(cost_of(put_body("k", std::string(kValueBytes, 'b'))).overwritten_bytes, kValueBytes);
  EXPECT_LT(cost_of(key_body(KvOp::kRemove, "k")).overwritten_bytes, 1'000U);
}

TEST_F(KvPartCost, EachCallOfALargeScriptPaysForItsImage) {
  const auto script_of = [](std::size_t text_bytes) {
    return body_of_script("local text = '" + std::string(text_bytes, 'x') + "' return 1");
  };
  const std::uint64_t of_small = cost_of(script_of(100)).script_share;
  const std::uint64_t of_large = cost_of(script_of(1'000'000)).script_share;
  EXPECT_GT(of_large, of_small + PartCost::kWholeBudget / 4'000);
  EXPECT_EQ(cost_of(script_of(1'000'000)).script_share, of_large) << "it is compiled already";
}

}  // namespace
}  // namespace annulus::statemachine::kv
