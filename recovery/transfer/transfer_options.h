// The settings and counters of state transfer between replicas.
#pragma once

#include <array>
#include <cstdint>

#include "dataplane/clock.h"
#include "dataplane/counters.h"

namespace annulus::recovery {

/// A standby has asked one source for at most this many chunks.
constexpr std::uint32_t kFarChunksMax = 512;

struct TransferOptions {
  /// A peer without a disk has to copy its state in order to give it. So unless this is set, the
  /// next peer is asked only if the others do not help.
  bool asks_all_peers = false;
  /// A standby answers no client, and may be far from its sources. It reads as far ahead as the
  /// path needs, and finishes a fetch that the logs have outrun.
  bool is_standby = false;
  std::uint32_t chunk_bytes = 1'200;     // what fits a frame
  std::uint64_t bytes_per_ms = 250'000;  // that a replica sends at most: the order comes first
  /// Differs with each start, so that nothing that was meant for an earlier one is taken.
  std::uint64_t epoch = 0;
  Nanos probe_after = 20 * kMillisecond;  // A peer that sends nothing for so long is probed.
  Nanos peer_silent = 500 * kMillisecond;
  /// A root is kept for a peer that has read nothing for so long. The time for which it has been
  /// reading is added, up to `lease_max`, because it then has more to lose.
  Nanos lease = 2 * kSecond;
  Nanos lease_max = 30 * kSecond;
  /// A backup has longer, because it may have to wait for the disk that it writes to.
  Nanos backup_lease = 10 * kSecond;
  std::uint32_t value_bytes_max = 65'536;
  /// The values that are ordered while a replica asks for a root wait in so much memory.
  std::uint64_t log_bytes = 64U << 20U;
  /// Commands that are ordered during a load may take so much memory, or a sixteenth of the state.
  std::uint64_t waiting_bytes = 128U << 20U;
  /// A replica that is so far behind a peer's root loads that instead of replaying the log.
  std::uint64_t far_behind_bytes = 64U << 20U;
};

enum class SourceCounter : std::uint8_t {
  kAsked,
  kOffered,
  kToldToWait,
  kHadNone,
  kCopies,         // leases
  kCopiesGivenUp,  // leases that kept too much
  kChunksSent,
  kDropUnknownImage,  // a pull without a lease
  kDropQueueFull,
  kCount,
};

enum class ReceiverCounter : std::uint8_t {
  kBegun,  // could not go on by itself
  kAsked,
  kPeersChanged,   // a peer had nothing, or fell silent
  kChangedMidway,  // while it was being read
  kFetched,        // roots of peers that were taken
  kInstalled,      // loads of those that were completed
  kRefused,        // roots that were damaged, or did not fit
  kOutrun,         // The acceptors trimmed what it still needed.
  kLogsDropped,    // Nobody gave a root for too long.
  kChunks,
  kChunksPulledAgain,
  kDropUnknownImage,
  kDropUnaskedChunk,
  kDropBadChunk,
  kCount,
};

}  // namespace annulus::recovery

template <>
struct annulus::dataplane::CounterNames<annulus::recovery::SourceCounter> {
  static constexpr std::array<const char*, 9> names = {
      "asked",           "offered",     "told_to_wait",       "had_none",       "copies",
      "copies_given_up", "chunks_sent", "drop_unknown_image", "drop_queue_full"};
};
template <>
struct annulus::dataplane::CounterNames<annulus::recovery::ReceiverCounter> {
  static constexpr std::array<const char*, 14> names = {"begun",
                                                        "asked",
                                                        "peers_changed",
                                                        "changed_midway",
                                                        "fetched",
                                                        "installed",
                                                        "refused",
                                                        "outrun",
                                                        "logs_dropped",
                                                        "chunks",
                                                        "chunks_pulled_again",
                                                        "drop_unknown_image",
                                                        "drop_unasked_chunk",
                                                        "drop_bad_chunk"};
};
