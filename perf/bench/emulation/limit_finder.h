// Names what limits an emulated cluster. Limits can take turns: a checkpoint fills the disk for a
// few milliseconds, and a core is full between checkpoints. So it judges short slices of the time.
#pragma once

#include <cstdint>
#include <span>
#include <string>
#include <vector>

#include "dataplane/clock.h"

namespace annulus::bench {

/// A core, a link or a disk, with the time that all work given to it so far takes.
struct Resource {
  enum class Kind : std::uint8_t { kCore, kLink, kDisk };
  Kind kind{};
  std::string name;
  Nanos busy = 0;
};

class LimitFinder {
 public:
  /// It is much longer than a turn, and shorter than a checkpoint.
  static constexpr Nanos kSlice = kMillisecond;

  explicit LimitFinder(std::span<const Resource> at_start);

  /// `resources` has the same order in every call.
  void add_slice(Nanos length, std::span<const Resource> resources);
  /// Returns an empty name unless the busiest resource of each slice works nearly all the time.
  std::string limit() const;
  /// Returns the share of the whole time for which the busiest resource of a kind has worked.
  double busiest_share(Resource::Kind kind) const;

 private:
  struct Use {
    Resource resource;
    Nanos backlog = 0;  // A link or a disk may be given more than it moves in one slice.
    Nanos worked = 0;
    Nanos worked_as_busiest = 0;
  };
  std::vector<Use> uses_;
  Nanos time_ = 0;
};

}  // namespace annulus::bench
