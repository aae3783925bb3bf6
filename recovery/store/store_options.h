// The settings and counters of a replica's store. None of them changes a result.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "dataplane/clock.h"
#include "dataplane/counters.h"
#include "recovery/log/acceptor_log.h"
#include "statemachine/storage/storage_link.h"

namespace annulus::recovery {

struct StoreOptions {
  /// A cut is due after so many ordered bytes, because a restart replays them before it answers.
  std::uint64_t replay_bytes = 64U << 20U;
  /// Where the tails have to be written anyway, waiting saves nothing. A cut then follows so many
  /// bytes, or more for a very large state.
  std::uint64_t cut_bytes_least = 16U << 20U;
  /// Whether cuts are also made only to speed up a restart.
  bool cuts_early = true;
  /// If it is set, cuts are due at fixed places in the order, which are one cut apart and are
  /// shifted by this share of that. Replicas with different shares then take turns, whatever other
  /// cuts they have made.
  std::optional<std::uint32_t> cut_phase_percent = {};
  /// The size of a write, in whole blocks: two segments of the key-value store with their heads.
  std::uint32_t pack_bytes = 516U << 10U;
  /// Units get new images while a root has so many more extents than its size explains.
  std::uint64_t small_extents_max = 1U << 18U;
  /// More images are begun only while those under way have less than this. It bounds the memory for
  /// segments that change before they are written.
  std::uint64_t image_bytes_under_way = 48U << 20U;
  /// Images that replace tails begin at several cuts, each of which has about this much of them. A
  /// worker copies that in some hundred microseconds.
  std::uint64_t image_bytes_per_cut = 2U << 20U;
  /// Unless somebody waits for a root, writes are spread out, but never below this rate. With 0,
  /// each cut is written at once.
  std::uint64_t paced_bytes_per_ms_least = 0;
  /// Limits the background reads of a load, and the writes of a state that came from elsewhere.
  DiskBudget* budget = nullptr;
  /// A file is shortened when it is longer than twice what is in use, and this much more.
  std::uint64_t spare_file_bytes = 16U << 20U;
  /// Whether each cut also gets a dependency log, for the recovery modes of the papers.
  bool writes_dependencies = false;
  Nanos retry_after = 5 * kSecond;  // a failure
  /// While the disk takes no writes, a reader gets a root that is built in memory, if this says
  /// that enough is free.
  std::uint64_t (*memory_for_root)() = nullptr;
  /// A pass of the scrubber begins so often, and reads at this pace.
  Nanos scrub_every = 3'600 * kSecond;
  std::uint64_t scrub_bytes_per_ms = 8'000;
  /// The number of the cluster's partitions. Checkpoints of versions up to 3 do not record it.
  std::uint32_t partitions = 1;
  /// The ids of the services that are not built in, and whose code their authors may edit.
  std::vector<std::uint8_t> own_services = {};
  void (*tell)(const std::string& text) = tell_on_stderr;
};

/// The memory for the tails and images that are on their way to the disk.
inline std::uint64_t unwritten_bytes_max(const StoreOptions& options) {
  return (statemachine::kCutsUnderWayMax + 1) * options.replay_bytes +
         options.image_bytes_under_way;
}

enum class StoreCounter : std::uint8_t {
  kSegmentsWritten,  // extents of images
  kBytesWritten,
  kWriteNanos,  // of the last root, from its parts to its head on disk
  kRoomUsed,    // bytes of the file that are in use
  kTailBytes,   // in the newest root
  kImageBytes,  // in the newest root
  kImagesWritten,
  kBytesScrubbed,
  kDamageFound,   // extents
  kTailsSkipped,  // pieces that were not written, because their units got images instead
  kCount,
};

enum class CheckpointCounter : std::uint8_t {
  kBegun,  // roots
  kDone,
  kFailed,
  kGivenUp,       // images
  kParts,         // cuts
  kHeldInstance,  // of the newest root on disk
  kOwed,          // 1: the replica has a state that its disk does not lead to
  kCount,
};

struct StoreCounters {
  dataplane::Counters<StoreCounter> file;
  dataplane::Counters<CheckpointCounter> checkpoint;
};

}  // namespace annulus::recovery

template <>
struct annulus::dataplane::CounterNames<annulus::recovery::StoreCounter> {
  static constexpr std::array<const char*, 10> names = {
      "segments_written", "bytes_written",  "write_ns",       "room_used",    "tail_bytes",
      "image_bytes",      "images_written", "bytes_scrubbed", "damage_found", "tails_skipped"};
};
template <>
struct annulus::dataplane::CounterNames<annulus::recovery::CheckpointCounter> {
  static constexpr std::array<const char*, 7> names = {
      "begun", "done", "failed", "given_up", "parts", "held_instance", "owed"};
};
