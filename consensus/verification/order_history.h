// A running hash of the decided values, by which two nodes tell whether they have seen the same
// order. Acceptors keep it in their logs and replicas in their checkpoints; history_check.h
// compares it. Pure; the core of its acceptor or learner owns it.
#pragma once

#include <cstdint>
#include <optional>
#include <vector>

#include "consensus/types.h"

namespace annulus::consensus {

/// The upper half of a hash names the instance at which it was started, its origin. The lower half
/// is the sum of one term for each value since then. A node that does not know the hash of some
/// place, because it skipped instances or has data of an older release, starts a new one there.
/// Hashes of different origins say nothing about each other.
constexpr std::uint32_t origin_of(OrderHash hash) {
  return static_cast<std::uint32_t>(raw(hash) >> 32);
}

class OrderHistory {
 public:
  /// The hashes of so many recent instances are kept, for comparison with nodes that lag.
  static constexpr std::uint32_t kKept = 4'096;

  OrderHistory() { restart(kFirstInstance); }

  /// Adds the decided value of the instance below().
  void append(const Value& value);
  /// Continues at `below` with a new origin.
  void restart(Instance below);
  /// Continues with a mark that this node has stored, once it has got as far as that. A mark that
  /// lies before below() is of no use and is ignored.
  void resume(const OrderMark& stored);
  /// Takes over another node's hash for an instance that at() knows.
  void adopt(const OrderMark& mark);

  Instance below() const { return below_; }
  /// The furthest place in the order that this node knows the hash of.
  OrderMark mark() const { return stored_ ? *stored_ : OrderMark{below_, hash_at(below_)}; }
  /// The hash of all values before `below`, unless that is in the future or too long ago.
  std::optional<OrderHash> at(Instance below) const;

 private:
  std::uint32_t& sum_at(Instance below) { return sums_[raw(below) % kKept]; }
  OrderHash hash_at(Instance below) const;

  std::vector<std::uint32_t> sums_ = std::vector<std::uint32_t>(kKept);
  std::uint32_t origin_ = 0;
  std::uint32_t offset_ = 0;  // is added to every sum, so that adopt() need not rewrite them
  Instance known_from_{};
  Instance below_{};
  std::optional<OrderMark> stored_;  // from resume(), until below_ has reached it
};

}  // namespace annulus::consensus
