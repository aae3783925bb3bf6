// The orders of the exchange's benchmark, for 256 symbols and 1,000 prices on each side. It first
// fills the books. After that, half of the orders rest, a quarter trade, and a quarter cancel.
#pragma once

#include <array>
#include <cstdint>
#include <random>
#include <string>

namespace annulus::perf {

class OrderStream {
 public:
  explicit OrderStream(std::uint64_t resting, std::uint64_t seed = 1)
      : resting_(resting), random_(seed) {}

  std::string next() {
    const std::uint64_t symbol = random_() % placed_.size();
    const std::uint64_t kind = made_++ < resting_ ? 0 : random_() % 4;
    const std::string name = std::to_string(1'000 + symbol);
    if (kind == 3) {
      return "cancel " + name + ' ' + std::to_string(1 + random_() % (placed_[symbol] + 1));
    }
    ++placed_[symbol];
    const bool buys = random_() % 2 == 0;
    const bool trades = kind == 2;
    const std::uint64_t distance = trades ? 1'000 : 1 + random_() % 1'000;
    const std::uint64_t price = buys == trades ? 5'000 + distance : 5'000 - distance;
    return (buys ? "buy " : "sell ") + name + " 100 " + std::to_string(price);
  }

 private:
  const std::uint64_t resting_;
  std::uint64_t made_ = 0;
  std::array<std::uint64_t, 256> placed_{};
  std::mt19937_64 random_;
};

}  // namespace annulus::perf
