// Gives the space of a state file back when the state has shrunk. It has the units written anew
// whose stored form is far larger than they are, moves those at the end of the file to its front,
// and cuts off what is free behind them. It changes the file only through ordinary roots, so a
// crash at any moment costs nothing, and it needs no file system that can punch holes.
#pragma once

#include <cstdint>

#include "recovery/store/store.h"

namespace annulus::recovery {

class Shrinker {
 public:
  /// The references outlive it. The store has just been opened.
  Shrinker(Store& store, const statemachine::StorageLink& link, const StoreOptions& options);

  /// The engine's state is the one that the store records. Returns when to be called again.
  Nanos poll(Nanos now);

 private:
  static constexpr Nanos kCheckInterval = 500 * kMillisecond;

  enum class Units : std::uint8_t { kAll, kClasses };

  void check(Nanos now);
  bool have_classes_halved();
  void rewrite_beyond(std::uint64_t offset, Units which);

  Store& store_;
  const statemachine::StorageLink& link_;
  const StoreOptions& options_;
  /// The store does not know the extents of the root before this one, so it cuts nothing off until
  /// that root has been replaced.
  const std::uint64_t opened_revision_;
  std::uint64_t file_bytes_;
  std::uint64_t live_bytes_peak_ = 0;   // of the file, since the last check
  std::uint64_t memory_bytes_peak_;     // of the key classes, since all were written anew
  std::uint64_t awaited_revision_ = 0;  // of the root with which the replaced extents are free
  Nanos check_at_ = 0;
  Nanos move_at_ = 0;
  /// It doubles with each move, because free space can be in pieces that are too small to use.
  Nanos move_pause_ = kCheckInterval;
};

}  // namespace annulus::recovery
