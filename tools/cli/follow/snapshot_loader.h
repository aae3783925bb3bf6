// Replaces a cluster's keys and function libraries, or some of its keys, by those of a source's
// snapshot.
#pragma once

#include <cstdint>
#include <functional>

#include "tools/cli/follow/comparison.h"
#include "tools/cli/follow/fenced_writer.h"
#include "tools/cli/follow/held_expiry.h"
#include "tools/cli/migrate/piece_source.h"

namespace annulus::tools {

class SnapshotLoader {
 public:
  /// Keys whose time has passed are loaded too, because the stream may still prolong them.
  explicit SnapshotLoader(const RdbFile& snapshot) : pieces_(snapshot, INT64_MIN, kExpiryHoldMs) {}

  /// Reads the whole snapshot, and fails if Annulus cannot hold all of it.
  Status check();
  /// Afterwards the bookmark is at `start`. It gives up as soon as `is_wanted` returns false.
  Status load(FencedWriter& writer, const StreamPosition& start,
              const std::function<bool()>& is_wanted);
  /// For the cut-over: replaces those of `keys` that the cluster still has, each in one step.
  Status replace(FencedWriter& writer, const KeyNames& keys);

 private:
  PieceSource pieces_;
  FileSummary summary_;
  std::uint64_t stream_database_ = 0;
};

}  // namespace annulus::tools
