// An amount that all threads of a proxy draw from, such as its memory for long commands.
#pragma once

#include <atomic>
#include <cstdint>

namespace annulus::proxy {

class SharedBudget {
 public:
  explicit SharedBudget(std::uint64_t amount) : left_(amount) {}

  /// Returns false, and takes nothing, if less is left.
  bool take(std::uint64_t amount) {
    for (std::uint64_t seen = left(); seen >= amount;) {
      if (amount == 0 || left_.compare_exchange_weak(seen, seen - amount)) return true;
    }
    return false;
  }
  void give_back(std::uint64_t amount) {
    if (amount != 0) left_ += amount;
  }
  std::uint64_t left() const { return left_.load(); }

 private:
  std::atomic<std::uint64_t> left_;  // take() pairs with give_back(). It publishes nothing.
};

}  // namespace annulus::proxy
