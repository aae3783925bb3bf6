#include "tools/cli/migrate/snapshot_replies.h"

#include <cstdlib>
#include <utility>

#include "services/kv/table/kv_segment.h"
#include "services/redis/snapshots/snapshot_protocol.h"

namespace annulus::tools {

BegunSnapshot parse_begun_snapshot(const std::vector<std::string>& values) {
  constexpr std::size_t kStep = statemachine::kv::redis::kValuesPerSnapshot;
  const auto number = [&](std::size_t at) {
    return std::strtoull(values[at].c_str(), nullptr, 10);
  };
  BegunSnapshot begun;
  std::uint64_t class_next = 0;
  for (std::size_t at = 0; at + kStep <= values.size(); at += kStep) {
    begun.is_consistent &= number(at) == number(0) && number(at + 1) == class_next;
    class_next = number(at + 2) + 1;
    begun.tokens.push_back(values[at + 3]);
  }
  begun.is_consistent &= class_next == statemachine::kv::kKeyClasses;
  return begun;
}

std::optional<SnapshotChunk> parse_snapshot_chunk(std::vector<std::string> values) {
  namespace protocol = statemachine::kv::redis;
  if (values.size() % protocol::kValuesPerPiece != 1) return std::nullopt;
  SnapshotChunk chunk;
  if (values[0] == protocol::kChunkFollows) {
    chunk.state = SnapshotChunk::State::kReady;
  } else if (values[0] == protocol::kNoMoreChunks) {
    chunk.state = SnapshotChunk::State::kGroupEnded;
  } else if (values[0] != protocol::kChunkPending) {
    return std::nullopt;
  }
  const auto integer = [&](std::size_t at) {
    return std::strtoll(values[at].c_str(), nullptr, 10);
  };
  for (std::size_t at = 1; at < values.size(); at += protocol::kValuesPerPiece) {
    const std::int64_t database = integer(at);
    if (database < protocol::kLibraryDatabase) return std::nullopt;
    SnapshotPiece& piece = chunk.pieces.emplace_back();
    if (database != protocol::kLibraryDatabase) piece.database = database;
    piece.name = std::move(values[at + 1]);
    piece.expiry_ms = integer(at + 2);
    piece.is_last = integer(at + 3) != 0;
    piece.payload = std::move(values[at + 4]);
  }
  return chunk;
}

}  // namespace annulus::tools
