// Before a clean stop, it has a root written, so that the next start replays next to nothing. The
// tails of a program's own services are replaced by images. The next start then executes none of
// their commands again, so their code may have been edited meanwhile.
#pragma once

#include <cstdint>
#include <optional>

#include "recovery/store/store.h"

namespace annulus::recovery {

class FinalImages {
 public:
  /// The images will be as of `position` or later. The references outlive this object.
  FinalImages(Store& store, const statemachine::UnitTable& units, const StoreOptions& options,
              const StoreCounters& counters, consensus::Instance position);

  /// Returns true once the images are durable, or cannot be written.
  bool poll(Nanos now);
  /// Returns whether more of the images has been written since the last call. They may be of any
  /// size, so whoever waits for them gives up only when this has been false for a while.
  bool take_progress();

 private:
  std::uint64_t failures() const;
  void rewrite_tails(std::uint8_t service);

  Store& store_;
  const statemachine::UnitTable& units_;
  const StoreOptions& options_;
  const StoreCounters& counters_;
  const consensus::Instance position_;
  const std::uint64_t failures_before_ = failures();
  Nanos begun_at_ = kNever;
  std::uint64_t extents_written_ = 0;  // as of take_progress()
  bool has_asked_for_images_ = false;
  std::optional<std::uint64_t> awaited_revision_;  // of the root that has the last image
};

}  // namespace annulus::recovery
