// Everything that passes between a replica's engine and its store and loader (recovery/), which run
// on the core of the network stage. The engine owns it. The network stage asks for a cut and for
// a load by deliveries, so that both have their place among the values.
#pragma once

#include <atomic>
#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "dataplane/spsc_ring.h"
#include "statemachine/batch/index_weight.h"
#include "statemachine/storage/cut.h"
#include "statemachine/storage/image_copy.h"
#include "statemachine/storage/unit_table.h"

namespace annulus::statemachine {

/// So many cuts may have been asked for and not been taken by the store yet.
constexpr std::uint32_t kCutsUnderWayMax = 2;

/// The state that a kLoadRoot delivery begins to load. It is never older than an earlier delivery.
struct RootToLoad {
  struct Unit {
    bool is_stored = false;  // Otherwise it was never written, and nothing is loaded.
    std::optional<ClassSummary> summary;
    std::uint64_t weight_max = 0;  // of a class without a summary
    bool goes_first = false;       // The engine sets it; see LoadSupport::list_first_classes().

    std::uint64_t weight() const { return summary ? summary->weight : weight_max; }
    /// By how much it shrinks room() at most. `weight_max` includes the index.
    std::uint64_t counted_weight(Rules rules) const {
      return summary ? statemachine::counted_weight(*summary, rules) : weight_max;
    }
  };
  std::vector<std::byte> directory;
  std::vector<Unit> units;
  /// A command may run on an image before the tail is replayed; see dependency_log.h.
  bool uses_dependency_log = false;
  /// The replica's own store has all units, so cuts may extend their tails before they are loaded.
  bool allows_cuts = false;
  /// The engine is in an unfinished load, and has been given every value up to this root. It keeps
  /// the units on which it has executed them all, and strikes those out of `units`. Such a root is
  /// announced after the engine has taken it; an earlier announcement makes it keep nothing.
  bool keeps_units = false;
};

/// One step in loading a unit. The loader gives all steps of a unit to one worker, in this order.
struct LoadStep {
  enum class Kind : std::uint8_t {
    kBegin,  // discards whatever an earlier attempt left
    kImage,
    kImageEnd,
    kTail,
    kEnd,
    kDependencies,  // belongs to no unit, and goes to the first worker before any image
  };
  Kind kind{};
  std::uint32_t unit = 0;
  /// They stay valid until the step's result is back. Records may span steps.
  std::span<const std::byte> bytes = {};
  // Only kTail uses these. Its records count their instances from `piece_after`, and those in the
  // range (after, through] are replayed.
  consensus::Instance piece_after{};
  consensus::Instance after{};
  consensus::Instance through{};
  /// If it is set, the worker compares it with hash_bytes() of `bytes` before it uses them.
  struct Checksum {
    std::uint64_t seed = 0;
    std::uint64_t hash = 0;
  };
  std::optional<Checksum> checksum = {};
};

/// Each step has one. After a failure, the unit's steps are ignored until its next kBegin.
struct LoadResult {
  enum class Outcome : std::uint8_t {
    kDone,
    kDamaged,   // The bytes do not have their checksum.
    kRefused,   // The service does not accept the bytes, or has no room for them.
    kMismatch,  // The class does not come to the summary that the root has.
  };
  Outcome outcome{};
  std::string error = {};
};

class StorageLink {
 public:
  static constexpr std::uint32_t kLoadStepsMax = 128;

  enum class Phase : std::uint8_t {
    kRunning,
    kImporting,  // completes a checkpoint of an earlier release, and can make no cut meanwhile
    kLoading,    // until all units are loaded and no command waits for one
    kRefused,    // The root does not fit; see `refusal`. The engine waits for another one.
  };
  /// What the engine waits for before it can go on with the order; see
  /// consensus/membership/partitions.h.
  enum class Need : std::uint8_t {
    kNothing,
    kGiversRoot,  // as of `merged_at` or later
    kOffered,     // The loader has put that into `root`. The engine strikes out the other units.
    kLaterRoot,   // Its own group has changed since this place in the order.
  };
  /// When a key class may give up its tail for an image that is smaller.
  enum class SmallerImages : std::uint8_t { kNever, kAtClosingCut, kAlways };
  struct LoadRings {
    dataplane::SpscRing<LoadStep> steps{kLoadStepsMax};
    dataplane::SpscRing<LoadResult> results{kLoadStepsMax};
  };

  StorageLink(std::span<Service* const> its_services, std::uint32_t workers)
      : services(its_services),
        units(its_services),
        images(units.count()),
        last_seals(units.count()),
        load_rings(workers),
        requests(2 * units.count()) {}

  /// For the store: ends an image that a cut has listed.
  void end_image(std::uint32_t unit) {
    images[unit].finish();
    images_begun.fetch_sub(1, std::memory_order_relaxed);
  }

  const std::span<Service* const> services;
  const UnitTable units;

  // Storing. No data is published through the atomics.
  /// Whether the cuts that begin from now on record writes.
  std::atomic<bool> records{false};
  /// If the store makes it positive, the engine takes it as Cut::owed_bytes_left of its next cut.
  std::atomic<std::int64_t> owed_bytes_wanted{0};
  std::atomic<SmallerImages> smaller_images{SmallerImages::kNever};  // The store sets it.
  /// The bytes that workers have recorded so far, a little late. Commands that were left out in
  /// favour of an image count too, since a restart would replay them.
  std::atomic<std::uint64_t> recorded_bytes{0};
  /// The part of `recorded_bytes` that does not belong to key classes.
  std::atomic<std::uint64_t> whole_service_bytes{0};
  /// The sequencer sets it when a restart would have to set much memory aside for the commands
  /// since the last cut. The checkpointer clears it. It orders no other data.
  std::atomic<bool> wants_cut{false};
  /// The sequencer sets this instead when free memory is short. The cut is then made at once.
  std::atomic<bool> needs_cut{false};
  /// Nonzero while any image may protect segments.
  std::atomic<std::uint32_t> images_begun{0};
  std::vector<ImageCopy> images;     // by unit
  std::vector<LastSeal> last_seals;  // by unit; only the engine uses them
  /// Has one entry for each kCut delivery. It is null if a load has kept the engine from that cut.
  dataplane::SpscRing<std::unique_ptr<Cut>> sealed_cuts{2 * kCutsUnderWayMax};
  dataplane::SpscRing<std::unique_ptr<Cut>> spare_cuts{kCutsUnderWayMax};

  // Loading.
  /// The loader writes it before it delivers kLoadRoot, and leaves it alone until the next one.
  RootToLoad root;
  /// The loader increments it when it gives up a load, or is about to begin one. An engine that is
  /// loading then drops its deliveries up to the next kLoadRoot.
  std::atomic<std::uint64_t> loads_announced{0};
  /// The engine sets `phase`, and then increments this with a release store.
  std::atomic<std::uint64_t> loads_begun{0};
  /// The engine increments it before it changes the tag rules. The store reads it after it has
  /// asked for footprints, to learn whether those were of the right rules.
  std::atomic<std::uint64_t> placements{0};
  /// The engine's release stores pair with the acquire loads of the loader and the other workers.
  /// They publish `refusal` and the progress of a load, and that the engine is done with `root`.
  std::atomic<Phase> phase{Phase::kRunning};
  std::string refusal;
  /// Each store publishes what its side has written of `root`, `phase`, `refusal` and `merged_at`.
  std::atomic<Need> need{Need::kNothing};
  consensus::Instance merged_at{};
  /// Values below this instance were decided before the load began, so nobody waits for them.
  std::atomic<std::uint64_t> old_below{0};
  /// The size of the ordered batches that wait for units. It orders no other data.
  std::atomic<std::uint64_t> waiting_bytes{0};
  std::vector<LoadRings> load_rings;            // by worker
  dataplane::SpscRing<std::uint32_t> requests;  // units that clients wait for
};

}  // namespace annulus::statemachine
