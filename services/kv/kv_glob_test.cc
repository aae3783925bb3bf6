#include "services/kv/kv_glob.h"

#include <gtest/gtest.h>

#include <array>
#include <random>
#include <string>

#include "services/kv/work_meter.h"

namespace annulus::statemachine::kv {
namespace {

constexpr consensus::Rules kWithoutAutomaton{static_cast<std::uint16_t>(
    consensus::first_level_with(&consensus::Rules::bounds_commands) - 1)};

std::int64_t work_of_match(std::string_view pattern, std::string_view text,
                           consensus::Rules rules) {
  work_left = 0;
  matches_glob(pattern, text, rules);
  return -work_left;
}

TEST(Glob, TheAutomatonAgreesWithTryingEachPosition) {
  static constexpr std::array kElements = {
      "a", "a", "a",      "a",   "?",   "?",         "*",       "**",     "[a-c]", "[c-a]", "[^b]",
      "b", "]", "[\\]a]", "\\a", "[^]", "[\1-\377]", "[^\377]", "[a-]b]", "[]",    "[",     "\\"};
  std::mt19937 random(1);  // NOLINT(cert-msc32-c,cert-msc51-cpp)
  int by_automaton = 0;
  int matched = 0;
  for (int round = 0; round < 3'000; ++round) {
    std::string pattern = "*";
    for (auto left = random() % 150; left > 0; --left) {
      pattern += kElements[random() % (random() % 40 == 0 ? kElements.size() : 6)];
    }
    pattern += random() % 2 == 0 ? "b" : "b*";
    Glob glob(pattern);
    for (int texts = 0; texts < 3; ++texts) {
      std::string text(random() % 300, 'a');
      for (char& byte : text) byte = random() % 100 == 0 ? "bc]\377"[random() % 4] : byte;
      if (random() % 2 == 0) text += 'b';
      const bool expected = matches_glob(pattern, text, kWithoutAutomaton);
      ASSERT_EQ(glob.matches(text), expected) << pattern << " and " << text;
      if (work_of_match(pattern, text, {}) == work_of_match(pattern, text, kWithoutAutomaton))
        continue;
      ++by_automaton;
      matched += expected ? 1 : 0;
    }
  }
  EXPECT_GT(matched, 500);
  EXPECT_GT(by_automaton - matched, 500);
}

TEST(Glob, TheWorkIsNotTheProductOfTheLengths) {
  const std::string text(10'000, 'a');
  for (const std::string& pattern :
       {"*[" + std::string(4'000, 'b') + "]x", "*" + std::string(4'000, 'a') + "b",
        "*" + std::string(4'000, '?') + "b"}) {
    EXPECT_LT(work_of_match(pattern, text, {}), 700 * std::ssize(text));
    EXPECT_GT(work_of_match(pattern, text, kWithoutAutomaton), 40'000 * std::ssize(text));
  }
}

TEST(Glob, AUsualMatchCostsTwentyForEachTryAndEachMemberOfASet) {
  for (const consensus::Rules rules : {kWithoutAutomaton, consensus::Rules{}}) {
    EXPECT_EQ(work_of_match("user:*", "user:1", rules), 6 * 20);
    EXPECT_EQ(work_of_match("*[0-9x]", "ab1", rules), (1 + 3 * 3) * 20);
  }
}

}  // namespace
}  // namespace annulus::statemachine::kv
