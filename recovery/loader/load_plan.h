// Finds the extents from which one unit can be rebuilt as of an instance. They may lie in several
// stores, whose cuts differ: each record has its instance, so a piece can be replayed in part.
#pragma once

#include <cstdint>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <vector>

#include "recovery/store/catalog.h"
#include "recovery/store/store_disk.h"

namespace annulus::recovery {

/// A store that a loader can read: the replica's own, or that of a peer.
struct Source {
  ExtentSource* reader = nullptr;
  const Catalog* catalog = nullptr;  // null while it is not available
  bool is_own = false;
  std::string name = {};                  // for messages
  std::set<std::uint64_t> damaged = {};   // offsets of extents
  std::set<std::uint32_t> unusable = {};  // units that it has failed to rebuild
  bool may_be_far = false;                // Only a standby's peers may.
};

struct PlannedRead {
  Source* source = nullptr;
  Extent extent{};
  // The instances whose records are wanted of a piece.
  consensus::Instance after{};
  consensus::Instance through{};
};

struct LoadPlan {
  Source* base = nullptr;          // has the image, which may be empty
  std::vector<PlannedRead> reads;  // the image's extents, and then the pieces
};

/// Prefers earlier sources. Returns nothing if the sources do not have enough. Only with `may_mix`
/// do the extents come from several sources.
std::optional<LoadPlan> plan_load(std::uint32_t unit, consensus::Instance target,
                                  std::span<Source* const> sources, bool may_mix);

}  // namespace annulus::recovery
