// The replicated state that belongs to no service: sessions, cached answers, the memory limits and
// the partitions that the replica holds. In a copy it is one byte stream, cut into segments of
// service 0. All methods need the workers to be idle.
#pragma once

#include <cstdint>
#include <span>
#include <vector>

#include "consensus/partitions.h"
#include "statemachine/service.h"
#include "statemachine/sessions/answer_cache.h"
#include "statemachine/sessions/session_directory.h"

namespace annulus::statemachine {

/// A memory limit that a replica has reported or an operator has requested.
struct LimitEntry {
  u64le bytes;
  u32le replica;  // the node that reported it; 0 for an operator's request
  std::uint8_t service;
  std::array<std::uint8_t, 3> zero;
};
static_assert(sizeof(LimitEntry) == 16);
constexpr std::size_t kLimitEntriesMax = 128;

class EngineState {
 public:
  using Held = consensus::PartitionBoard::Held;
  /// In the SegmentHeader. Version 1 is the session table of earlier releases.
  static constexpr std::uint16_t kLayoutVersion = 2;

  EngineState(const SessionOptions& options, std::span<Service* const> services)
      : sessions(options), answers(services, sessions.floors(), options.bytes_max()) {}

  /// Makes it the state of a new cluster.
  void clear();
  /// `recompute` reads the pieces of long commands instead of using their maintained hash.
  std::uint64_t hash(bool recompute);

  /// How many segments a copy has at most. Each has at most SessionOptions::segment_bytes.
  static std::uint32_t segments_max(const SessionOptions& options);
  std::vector<std::vector<std::byte>> save();

  /// Loading follows clear(): each segment in its order, then end_load().
  Status verify(std::span<const std::byte> segment) const;
  Status load(std::span<const std::byte> segment);
  Status end_load();
  /// The partitions of the copy, if this is its first segment; otherwise all.
  static consensus::PartitionMask partitions_in(std::span<const std::byte> segment);

  SessionDirectory sessions;
  AnswerCache answers;
  Held held{consensus::kAllPartitions};
  std::vector<LimitEntry> limits;

 private:
  bool parse(std::span<const std::byte> stream);

  std::vector<std::byte> loaded_;
  std::uint32_t loaded_segments_ = 0;
};

}  // namespace annulus::statemachine
