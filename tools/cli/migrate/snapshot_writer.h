// Reads keys from a cluster and writes them to an RDB file, for `annulus export` and for the undo
// file of `annulus import`.
#pragma once

#include <cstdint>
#include <functional>
#include <span>
#include <string>

#include "services/rdb/file_reader.h"
#include "tools/cli/backup/progress_bar.h"
#include "tools/cli/migrate/rdb_file.h"
#include "tools/cli/migrate/snapshot_reader.h"

namespace annulus::tools {

/// It must not be used after a failure.
class SnapshotWriter {
 public:
  /// `file` is an empty draft. `dialect` matters only if the fields of a hash expire.
  SnapshotWriter(RedisPort& port, RdbFile& file, const StopSignals& signals, rdb::Dialect dialect);

  std::uint64_t written_keys() const { return written_keys_; }
  std::uint64_t written_libraries() const { return written_libraries_; }
  bool has_field_times() const { return has_field_times_; }

  void add_library(std::string_view code);
  Status add_property(std::string_view name, std::string_view value);
  enum class Content : std::uint8_t { kKeys, kKeysAndLibraries };
  /// Adds the whole store as it is at one instant.
  Status add_snapshot(Content content);
  /// Reads each key at its own time, and leaves out those that the cluster lacks. There are at most
  /// kNamesMax names.
  Status add_keys(std::uint64_t database, std::span<const std::string> names);
  /// Ends the file, reads it once more to check it, and gives it its checksum.
  Status finish();

  /// The requests for this many keys fit into a socket's buffers while no reply is read.
  static constexpr std::size_t kNamesMax = 128;

 private:
  /// A piece of a snapshot, or a reply to DUMP.PIECE.
  struct DumpedPiece {
    bool is_last = true;
    std::int64_t expiry_ms = -1;
    std::string payload = {};  // empty if the key is gone, or no longer has the cursor's type
    std::string next_cursor = {};
  };

  using NextPiece = std::function<Result<DumpedPiece>(const DumpedPiece& previous)>;

  Status copy_snapshot(SnapshotReader& reader, Content content);
  void select(std::uint64_t database);
  Status write_large_key();
  Result<bool> write_key(Result<DumpedPiece> piece, const NextPiece& next_piece);
  Status send();
  Result<DumpedPiece> fetch_piece(const std::string& cursor);
  Result<DumpedPiece> receive_piece();
  Result<DumpedPiece> check_piece(DumpedPiece piece) const;
  void begin_key(const DumpedPiece& piece, rdb::Encoding encoding);
  Status write_small_key(const DumpedPiece& piece);
  Status write_buffer() { return file_.append(std::exchange(buffer_, {})); }

  RedisPort& port_;
  RdbFile& file_;
  const StopSignals& signals_;
  rdb::Dialect dialect_;
  bool has_field_times_ = false;
  bool has_selected_ = false;
  std::optional<std::uint64_t> port_database_;
  rdb::FileKey key_;  // the one that is being read
  std::string buffer_;
  std::uint64_t written_keys_ = 0;
  std::uint64_t written_libraries_ = 0;
};

}  // namespace annulus::tools
