// Draws Redis commands of which most are scripts. Whether a script stays with the owner of its key
// depends on the data.
#pragma once

#include <array>
#include <cstdint>
#include <random>
#include <string>

#include "services/lua/sha1.h"
#include "tests/support/redis_body.h"

namespace annulus::statemachine {

class ScriptStream {
 public:
  explicit ScriptStream(std::uint64_t seed) : random_(seed) {}

  Bytes next() {
    const std::uint64_t kind = below(600);
    if (kind == 0) return redis_body({"script", "flush"});
    if (kind == 1) return redis_body({"script", "budget", "instructions", "1000" + digit()});
    if (kind < 5) return redis_body({"function", "load", "replace", library()});
    if (kind < 15) return redis_body({"fcall", "step", "1", key()});
    if (kind < 45) return redis_body({"eval_ro", kReader, "1", key(), key()});
    if (kind < 65) return redis_body({"eval", kOfTwoKeys, "2", key(), key(), key()});
    if (kind < 200) return redis_body({"hincrby", key(), "n", digit()});
    const std::string text = std::string(kCounter) + kRareSteps[below(kRareSteps.size())] + kEnd;
    if (kind < 500) return redis_body({"eval", text, "1", key(), key()});
    return redis_body({"evalsha", kv::redis::lua::sha1(text).text(), "1", key(), key()});
  }

 private:
  static constexpr const char* kCounter =
      "local n = redis.call('hincrby', KEYS[1], 'n', 1) local r = 0 if n % 13 == 0 then r = ";
  static constexpr std::array kRareSteps{
      "redis.call('hincrby', ARGV[1], 'n', n)",
      "{pcall(redis.call, 'del', ARGV[1]), redis.pcall('dbsize')}",
      "redis.pcall('hset', KEYS[1], 'long' .. n % 2, ('x'):rep(20000))",
      "redis.call('publish', 'news', n) + redis.call('pexpire', KEYS[1], 5)",
      "error('the first write stays')",
  };
  static constexpr const char* kEnd = " end return {n, r, redis.call('time')}";
  static constexpr const char* kReader =
      "local n = redis.call('hget', KEYS[1], 'n') or 1 "
      "return n % 13 == 0 and redis.call('hget', ARGV[1], 'n') or n";
  static constexpr const char* kOfTwoKeys =
      "local n = redis.call('hincrby', KEYS[1], 'n', 1) "
      "return redis.call('hincrby', n % 7 == 0 and ARGV[1] or KEYS[2], 'n', n % 10)";

  std::uint64_t below(std::uint64_t bound) { return random_() % bound; }
  std::string digit() { return std::to_string(below(10)); }
  std::string key() { return "counter" + std::to_string(below(24)); }
  std::string library() {
    return "#!lua name=steps\nredis.register_function('step', function(keys) "
           "return redis.call('hincrby', keys[1], 'n', " +
           digit() + ") end)";
  }

  std::mt19937_64 random_;
};

}  // namespace annulus::statemachine
