#include "dataplane/auth/replay_window.h"

#include <gtest/gtest.h>

#include <random>
#include <set>

namespace annulus::dataplane::auth {
namespace {

TEST(ReplayWindow, AcceptsNothingTwiceAndEverythingNewWithinItsSpan) {
  std::mt19937_64 random(::testing::UnitTest::GetInstance()->random_seed());
  constexpr std::uint64_t kFirst = 10'007;
  ReplayWindow window(kFirst);
  std::set<std::uint64_t> accepted;
  std::uint64_t top = kFirst;
  for (int i = 0; i < 50'000; ++i) {
    const std::uint64_t ahead = random() % 500 == 0 ? 9'000 : 40;
    const std::uint64_t number =
        random() % 4 == 0 ? top + random() % ahead : top - random() % 5'000;
    const bool is_new = number >= kFirst && !accepted.contains(number);
    if (window.accept(number)) {
      ASSERT_TRUE(is_new) << number;
      accepted.insert(number);
      top = std::max(top, number);
    } else {
      ASSERT_TRUE(!is_new || number + ReplayWindow::kSpan <= top) << number;
    }
  }
}

}  // namespace
}  // namespace annulus::dataplane::auth
