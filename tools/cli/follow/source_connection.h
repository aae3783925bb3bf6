// A connection on which this program is a replica of a Redis or Valkey server: the handshake, the
// snapshot, the bytes of the stream, and the acknowledgements.
#pragma once

#include <chrono>
#include <cstdint>
#include <functional>
#include <memory>
#include <string>

#include "tools/cli/follow/bookmark.h"
#include "tools/cli/follow/follow_options.h"
#include "tools/cli/migrate/rdb_file.h"

namespace annulus::tools {

/// Connects as an ordinary client, and logs in.
Result<RedisPort> log_in_to_source(const SourceOptions& source);
/// Also tells the source what this program can do as a replica, which needs the right to be one.
Result<RedisPort> log_in_as_replica(const SourceOptions& source);
/// Fails if the source says that it waits for its replicas in order to shut down.
Status expect_no_shutdown(RedisPort& source);

class SourceConnection {
 public:
  /// Asks for the stream after `wanted`. The source may send a snapshot instead.
  static Result<SourceConnection> open(const SourceOptions& source, const StreamPosition& wanted);
  /// Reports why the last connection has ended, and repeats open() during an outage, for as long as
  /// `is_wanted` returns true.
  static Result<SourceConnection> reopen(const SourceOptions& source, const StreamPosition& wanted,
                                         Error reason, const std::function<bool()>& is_wanted);

  /// Whether receive_snapshot() must come first.
  bool has_snapshot() const { return has_snapshot_; }
  /// Where the stream begins. Its id differs from the wanted one after a failover of the source.
  const StreamPosition& start() const { return start_; }
  /// Whether the last failure was that of the connection.
  bool is_lost() const { return is_lost_; }

  Result<RdbFile> receive_snapshot(const FollowOptions& options);
  /// Returns what has arrived within the time, which may be nothing.
  Result<std::string> receive(std::chrono::milliseconds timeout);
  /// `offset` is the end of a command. It counts for WAIT, but not for FAILOVER or SHUTDOWN.
  Status acknowledge(std::uint64_t offset);

 private:
  SourceConnection(std::unique_ptr<ServerConnection> connection, const ServerOptions& server)
      : connection_(std::move(connection)), server_(server) {}

  Status synchronize(const StreamPosition& wanted);
  Status copy_sized(std::uint64_t bytes, RdbFile& file);
  Status copy_until(const std::string& mark, RdbFile& file);
  Status send(const RedisPort::Words& words);
  Result<std::string> receive_line();
  Status receive_more();

  std::unique_ptr<ServerConnection> connection_;
  ServerOptions server_;
  StreamPosition start_;
  bool has_snapshot_ = false;
  bool is_lost_ = false;
  std::string input_;
  std::chrono::steady_clock::time_point received_at_;
};

}  // namespace annulus::tools
