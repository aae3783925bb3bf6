#include "perf/bench/load/key_chooser.h"

#include <bit>
#include <cmath>

#include "dataplane/result.h"

namespace annulus::bench {

Zipfian::Zipfian(std::uint64_t n) : n_(n), zeta2_(1 + std::pow(0.5, kTheta)) {
  for (std::uint64_t i = 1; i <= n; ++i) zeta_ += std::pow(1.0 / static_cast<double>(i), kTheta);
  eta_ = (1 - std::pow(2.0 / static_cast<double>(n), 1 - kTheta)) / (1 - zeta2_ / zeta_);
}

std::uint64_t Zipfian::next(Random& random) const {
  const double u = random.unit();
  const double scaled = u * zeta_;
  if (scaled < 1) return 0;
  if (scaled < zeta2_) return 1;
  const double rank = static_cast<double>(n_) * std::pow(eta_ * u - eta_ + 1, 1 / (1 - kTheta));
  const auto chosen = static_cast<std::uint64_t>(rank);
  return chosen < n_ ? chosen : n_ - 1;
}

KeyChooser::KeyChooser(std::uint64_t records, std::uint64_t seed, std::uint32_t inserts_max)
    : records_(records),
      inserted_(records),
      acknowledged_(std::bit_ceil(inserts_max)),
      random_(seed) {}

void KeyChooser::acknowledge(std::uint64_t record) {
  const std::uint64_t mask = acknowledged_.size() - 1;
  DCHECK(record >= records_ && record - records_ <= mask);
  acknowledged_[record & mask] = true;
  while (acknowledged_[records_ & mask]) {
    acknowledged_[records_ & mask] = false;
    ++records_;
  }
}

}  // namespace annulus::bench
