// The commands with which `annulus export` reads one instant of the store, and their replies; see
// docs/internals/migration.md. They are reads, so only the replica that answers one executes it.
#pragma once

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <string_view>

namespace annulus::statemachine::kv::redis {

/// Each group answers it with its instance, its first and last key class, and a token.
constexpr std::string_view kBeginSnapshotCommand = "dump.begin";
constexpr std::size_t kValuesPerSnapshot = 4;
/// It takes a token and the number of a chunk, from 0. Without a number it only renews the lease.
constexpr std::string_view kReadSnapshotCommand = "dump.next";
constexpr std::string_view kEndSnapshotCommand = "dump.end";

/// A replica drops a snapshot that nobody has asked about for this long.
constexpr std::chrono::seconds kSnapshotLease{15};

// The reply to a read begins with one of these words.
constexpr std::string_view kChunkPending = "pending";
constexpr std::string_view kChunkFollows = "chunk";
constexpr std::string_view kNoMoreChunks = "end";
/// Each piece of a chunk has a database, a name, an expiry time, 1 if it ends its key, and a
/// payload. All pieces of a key follow each other.
constexpr std::size_t kValuesPerPiece = 5;
/// A piece with this database has the code of a function library as its payload.
constexpr std::int64_t kLibraryDatabase = -1;

constexpr std::string_view kNoSnapshotError =
    "NOSNAPSHOT the replica that has answered does not have this snapshot";
constexpr std::string_view kTooManySnapshotsError =
    "BUSY too many exports are running; try again when one has ended";

}  // namespace annulus::statemachine::kv::redis
