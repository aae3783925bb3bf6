#include "services/kv/eviction/overdraft.h"

#include <random>
#include <string>
#include <vector>

#include "services/kv/kv_bodies.h"
#include "services/redis/redis_harness.h"

namespace annulus::statemachine::kv {
namespace {

class OverdraftTest : public testing::Test {
 protected:
  static constexpr std::uint64_t kReservedBytes = 64U << 20U;
  static constexpr int kKeys = 30;

  std::vector<std::string> draw_command() {
    const std::string key = std::to_string(random_() % kKeys);
    const std::string other = std::to_string(random_() % kKeys);
    const std::string value(random_() % 3 == 0 ? 8 : random_() % 9'000, 'v');
    const std::vector<std::vector<std::string>> commands = {
        {"SET", key, value},    {"SET", key, value, "EX", "999"},
        {"APPEND", key, value}, {"RPUSH", key, value, value},
        {"RPUSH", key, value},  {"LPOP", key},
        {"EXPIRE", key, "999"}, {"HSETEX", key, "EX", "999", "FIELDS", "1", other, value},
        {"EXPIRE", key, "99"},  {"RENAME", key, other},
        {"PERSIST", key},       {"DEL", key}};
    return random_() % 200 == 0 ? std::vector<std::string>{"FLUSHDB"}
                                : commands[random_() % commands.size()];
  }
  std::int64_t weight_of_keys_with_ttl() {
    std::int64_t weight = 0;
    for (const std::uint8_t database : {0, 1}) {
      redis_.head().database = database;
      for (int i = 0; i < kKeys; ++i) {
        const std::string key = std::to_string(i);
        if (redis_("TTL " + key).starts_with(":-")) continue;
        weight += std::stoll(redis_("MEMORY USAGE " + key).substr(1));
      }
    }
    return weight;
  }
  /// Whether a store that is exactly full takes a new value of this size.
  bool allows(std::int64_t value_bytes) {
    KvService& service = redis_.service();
    const std::string body = body_of(
        {.op = KvOp::kWriteRange, .key = bytes("new"), .value = bytes("v"), .first = value_bytes});
    const AtomicCommand write{1, bytes(body)};
    service.set_limit(service.used_bytes());
    service.begin_overdraft();
    const bool has_room = service.has_room_for({&write, 1}, Rules{});
    std::vector<std::byte> repayment;
    EXPECT_FALSE(service.make_repayment({&write, 1}, repayment));
    service.set_limit(kReservedBytes);
    return has_room;
  }

  redis::RedisHarness redis_{kReservedBytes};
  std::mt19937 random_{1};
};

TEST_F(OverdraftTest, UnderAVolatilePolicyItIsAsLargeAsTheKeysWithATtl) {
  const EvictionRule rule = EvictionRule().changed_to(EvictionPolicy::kVolatileLru, false);
  redis_.run_body(body_of({.op = KvOp::kSetEviction, .first = rule.bits}));
  for (int round = 0; round < 20; ++round) {
    for (int i = 0; i < 100; ++i) {
      redis_.head().database = static_cast<std::uint8_t>(random_() % 2);
      redis_.run(draw_command());
    }
    if (round % 5 == 4) {
      ASSERT_TRUE(redis_.service().on_segments_installed().ok());
    }
    const std::int64_t weight = weight_of_keys_with_ttl();
    EXPECT_TRUE(weight < 64 || allows(weight - 64)) << round;
    EXPECT_FALSE(allows(weight)) << round;
  }
}

}  // namespace
}  // namespace annulus::statemachine::kv
