// For tests: a RedisHarness that runs scripts.
#pragma once

#include <string>
#include <vector>

#include "services/redis/redis_harness.h"

namespace annulus::statemachine::kv::redis {

class ScriptHarness {
 public:
  template <typename... Limits>
  explicit ScriptHarness(Limits... limits) : redis_(limits...) {}

  RedisHarness* operator->() { return &redis_; }
  std::string operator()(const std::string& line) { return redis_(line); }

  std::string eval(const std::string& script, const std::vector<std::string>& keys = {},
                   const std::vector<std::string>& values = {}, const char* command = "EVAL") {
    std::vector<std::string> words = {command, script, std::to_string(keys.size())};
    words.insert(words.end(), keys.begin(), keys.end());
    words.insert(words.end(), values.begin(), values.end());
    return redis_.run(words);
  }

 private:
  RedisHarness redis_;
};

}  // namespace annulus::statemachine::kv::redis

#define EXPECT_CONTAINS(text, part) EXPECT_PRED_FORMAT2(::testing::IsSubstring, part, text)
