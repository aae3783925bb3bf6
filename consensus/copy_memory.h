// Memory for a copy of a state. One core at a time uses it. The classes that derive from it
// (state_exchange.h, part_exchange.h) tell which.
#pragma once

#include <algorithm>
#include <cstdint>

#include "consensus/types.h"
#include "dataplane/mapping.h"

namespace annulus::consensus {

/// What a copy is: everything that decides later replies, after instance `instance` and before the
/// next.
struct StateImage {
  Instance instance{};
  std::uint64_t bytes = 0;
  std::uint64_t hash = 0;
  std::uint32_t segments = 0;
  bool operator==(const StateImage&) const = default;
};

class CopyMemory {
 public:
  /// It takes memory of the host only as far as it is written to, and until that is given back.
  explicit CopyMemory(std::uint64_t bytes_max) : memory_(bytes_max) {}

  /// Gives the memory back to the host, a little each time, as that takes a while. True once all of
  /// it is.
  bool give_back() {
    constexpr std::uint64_t kAtOnce = 8 * dataplane::Mapping::kGrain;
    const std::uint64_t to = std::min<std::uint64_t>(given_back_ + kAtOnce, memory_.size());
    memory_.give_back(given_back_, to);
    given_back_ = to;
    if (given_back_ < used_ && given_back_ < memory_.size()) return false;
    given_back_ = used_ = 0;
    return true;
  }
  /// By whoever writes: so much of the memory is to be given back.
  void uses(std::uint64_t bytes) { used_ = std::max(used_, bytes); }

  /// So much of it, from its beginning, the host has given already.
  std::uint64_t warm() const { return given_back_ == 0 ? used_ : 0; }

  dataplane::Mapping& memory() { return memory_; }
  StateImage& image() { return image_; }

 private:
  dataplane::Mapping memory_;
  StateImage image_;
  std::uint64_t used_ = 0;
  std::uint64_t given_back_ = 0;
};

}  // namespace annulus::consensus
