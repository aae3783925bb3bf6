// Parses the replies to DUMP.BEGIN and DUMP.NEXT, given as their values in order. See
// services/redis/snapshots/snapshot_protocol.h.
#pragma once

#include <cstdint>
#include <deque>
#include <optional>
#include <string>
#include <vector>

namespace annulus::tools {

struct BegunSnapshot {
  std::deque<std::string> tokens;  // one for each group
  /// Whether the groups have answered for one instant and for every class once. They may not have
  /// if the proxy had to ask one of them again.
  bool is_consistent = true;
};

BegunSnapshot parse_begun_snapshot(const std::vector<std::string>& values);

struct SnapshotPiece {
  std::optional<std::uint64_t> database;  // A function library has none.
  std::string name;
  std::int64_t expiry_ms = -1;
  bool is_last = true;  // of its key
  std::string payload;
};

struct SnapshotChunk {
  enum class State : std::uint8_t { kPending, kReady, kGroupEnded };

  State state = State::kPending;
  std::deque<SnapshotPiece> pieces;
};

/// Returns nothing unless the values are a chunk.
std::optional<SnapshotChunk> parse_snapshot_chunk(std::vector<std::string> values);

}  // namespace annulus::tools
