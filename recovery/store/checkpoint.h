// What a replica needs of stable storage: the newest copy of its state that is whole there.
// recovery/store/checkpoint_file.h implements it. The core of the replica's network stage owns it.
#pragma once

#include <cstddef>
#include <span>
#include <string>

#include "consensus/types.h"
#include "dataplane/clock.h"
#include "dataplane/counters.h"

namespace annulus::recovery {

enum class CheckpointProgress : std::uint8_t {
  kIdle,
  kWriting,
  kDone,    // told once: held() is what was written
  kFailed,  // told once: held() is what it was
};

class CheckpointStore {
 public:
  virtual ~CheckpointStore() = default;

  /// With the newest whole copy on disk, and all instances after this one, a replica comes to its
  /// state again. 0: there is none.
  virtual consensus::Instance held() const = 0;
  /// False while a restart would not find that copy, because its file was deleted or moved.
  virtual bool in_place() const { return true; }
  /// True if a damaged checkpoint was skipped at the start, until another one has been written.
  virtual bool needs_repair() const = 0;

  /// A place in the order at or after everything that this copy contains.
  virtual consensus::OrderMark held_mark() const = 0;
  /// The learner's current mark. A copy is stored with the one that it has when the copy ends.
  virtual void note(const consensus::OrderMark& mark) = 0;

  /// Between copies: the next one relies on nothing that is on disk.
  virtual void distrust() = 0;
  /// Begins to write `copy`, the state after `position`, which is wanted `within` a time if the
  /// disk can do that. ImageSegment (statemachine/storage/state_image.h) describes its layout. It
  /// must stay unchanged until poll() returns kDone or kFailed.
  virtual void begin(std::span<const std::byte> copy, consensus::Instance position,
                     Nanos within) = 0;
  /// So many percent of it should be written by now, as the logs fill. One that is behind takes
  /// more of the disk.
  virtual void urge(std::uint32_t percent) = 0;
  virtual CheckpointProgress poll(Nanos now) = 0;

  virtual void add_counters(dataplane::Registry& registry, const std::string& node) = 0;
};

}  // namespace annulus::recovery
