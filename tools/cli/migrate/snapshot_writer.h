// Reads keys from a cluster and writes them to an RDB file, for `annulus export` and for the undo
// file of `annulus import`.
#pragma once

#include <cstdint>
#include <span>
#include <string>

#include "node/server/process/signals.h"
#include "services/rdb/file_reader.h"
#include "tools/cli/backup/progress_bar.h"
#include "tools/cli/migrate/rdb_file.h"
#include "tools/cli/migrate/redis_port.h"

namespace annulus::tools {

/// Fails once Ctrl-C was pressed or SIGTERM has arrived.
Status expect_no_stop(const StopSignals& signals);

/// It must not be used after a failure.
class SnapshotWriter {
 public:
  /// `file` is an empty draft. `dialect` matters only if the fields of a hash expire.
  SnapshotWriter(RedisPort& port, RdbFile& file, const StopSignals& signals, rdb::Dialect dialect);

  std::uint64_t written_keys() const { return written_keys_; }
  bool has_field_times() const { return has_field_times_; }

  void add_library(std::string_view code);
  Status add_property(std::string_view name, std::string_view value);
  Status add_all_keys();
  /// Leaves out those that the cluster lacks. There are at most kNamesMax names.
  Status add_keys(std::uint64_t database, std::span<const std::string> names);
  /// Ends the file, reads it once more to check it, and gives it its checksum.
  Status finish();

  /// The requests for this many keys fit into a socket's buffers while no reply is read.
  static constexpr std::size_t kNamesMax = 128;

 private:
  /// A reply to DUMP.PIECE.
  struct DumpedPiece {
    std::string next_cursor;
    std::int64_t expiry_ms = -1;
    std::string payload;  // empty if the key is gone, or no longer has the cursor's type

    bool is_last() const { return next_cursor == "0"; }
  };

  Status select(std::uint64_t database);
  Status write_large_key();
  Result<bool> write_pieces();
  Status send();
  Result<DumpedPiece> fetch_piece(const std::string& cursor);
  Result<DumpedPiece> receive_piece();
  void begin_key(const DumpedPiece& piece, rdb::Encoding encoding);
  Status write_small_key(const DumpedPiece& piece);
  Status write_buffer() { return file_.append(std::exchange(buffer_, {})); }

  RedisPort& port_;
  RdbFile& file_;
  const StopSignals& signals_;
  rdb::Dialect dialect_;
  bool has_field_times_ = false;
  bool has_selected_ = false;
  rdb::FileKey key_;  // the one that is being read
  std::string buffer_;
  std::uint64_t written_keys_ = 0;
};

}  // namespace annulus::tools
