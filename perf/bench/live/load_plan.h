// Decides what `annulus bench load` may do: whether its keys fit, and which rate comes next.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "perf/bench/live/load_target.h"

namespace annulus::bench {

/// It has 64 random bits, so no key of an application or of another run begins with it.
std::string random_key_prefix();

/// Fails if the keys would take more than half of the memory that is free before eviction begins.
/// The other half is left to the applications of the cluster.
Status expect_room(const LoadShape& shape, const TargetFacts& target);

/// Doubles the rate until the cluster falls behind twice in a row, since once may be a stall. It
/// then halves the distance between the rates on both sides of the limit, twice.
class RateSearch {
 public:
  RateSearch(std::uint64_t first, std::uint64_t max) : rate_(first), max_(max) {}
  /// Takes these rates in their order instead, however the cluster copes. There is at least one.
  explicit RateSearch(std::vector<std::uint64_t> rates)
      : rate_(rates.front()), max_(0), given_(std::move(rates)) {}
  /// Returns commands a second, or 0 once the search has ended.
  std::uint64_t rate() const { return rate_; }
  void advance(bool kept_up);

 private:
  std::uint64_t rate_;
  const std::uint64_t max_;
  const std::vector<std::uint64_t> given_;
  std::size_t given_done_ = 0;
  std::uint64_t highest_kept_ = 0;
  std::uint64_t lowest_missed_ = 0;  // It is 0 while the rate still doubles.
  bool is_repeating_ = false;
  int bisections_left_ = 2;
};

}  // namespace annulus::bench
