// Where CheckpointFile::open() puts the segments that it has read and verified.
// recovery/store/state_loader.h implements it for a replica.
#pragma once

#include <cstddef>
#include <span>

#include "recovery/store/checkpoint_format.h"

namespace annulus::recovery {

/// A failure means that an intact checkpoint does not fit the replica.
class CheckpointSink {
 public:
  virtual ~CheckpointSink() = default;

  /// Discards what was added before, because that checkpoint turned out to be damaged.
  virtual void begin(const CheckpointHead& head) = 0;
  /// Is called for each entry of the list, in its order. `bytes` is empty for an empty key class.
  virtual Status add(const CheckpointSegment& segment, std::span<const std::byte> bytes) = 0;
  virtual Status end() = 0;
  /// No checkpoint is intact, so the state becomes that of a new cluster.
  virtual void give_up() = 0;
};

}  // namespace annulus::recovery
