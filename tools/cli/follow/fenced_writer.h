// Writes steps to a cluster exactly once, through whichever proxy answers. Each transaction also
// writes the bookmark, and runs under a WATCH of it. So the bookmark tells the outcome after a lost
// connection, and a transaction that arrives late from a frozen proxy is aborted. Only one
// transaction is in flight, so none can run after an earlier one was refused. With partitions,
// each has a copy of the bookmark, and IMPORT.FENCE on the copies takes the place of WATCH.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "tools/cli/follow/bookmark.h"
#include "tools/cli/follow/command_batch.h"
#include "tools/cli/migrate/redis_port.h"

namespace annulus::tools {

class FencedWriter {
 public:
  /// Returns the phase and position to go on with, given what the cluster has.
  using Decide = std::function<Result<Bookmark>(const std::optional<Bookmark>& found)>;

  /// Fails at once unless one of the proxies answers, or says that it is not ready.
  static Result<FencedWriter> connect(std::vector<RedisPortOptions> proxies);

  /// The bookmark as it was last read.
  const std::optional<Bookmark>& bookmark() const { return bookmark_; }
  bool is_owner() const { return bookmark_ && bookmark_->owner == owner_; }
  /// Opens another connection to the proxy that is in use.
  Result<RedisPort> open_port() const { return RedisPort::connect(proxies_[proxy_]); }

  /// Returns a command with all bookmark_keys() as its arguments.
  RedisPort::Words on_bookmark_keys(std::string_view command) const;

  Status read_bookmark();
  /// Becomes the owner, which ends the writes of the previous one.
  Status take_over(const Decide& decide);
  /// Writes the complete steps of the batch, and drops them from it. If a command fails, the
  /// bookmark of a follower becomes kDiverged, because the stream cannot be resumed. The
  /// bookmark's count of Sentinels never falls, and its open results stay.
  Status write(CommandBatch& batch, Bookmark::Phase phase,
               std::string_view replication_id = StreamPosition::kNoId, std::uint64_t sentinels = 0,
               bool has_open_results = false);
  /// Makes the next follower begin with a snapshot. Returns `reason`, with that advice.
  Error abandon(const Error& reason);

 private:
  /// What the cluster has objected to in a transaction.
  struct Objection {
    std::string text;  // empty if there was nothing
    bool was_executed = false;
    bool is_out_of_memory = false;
    bool is_at_border = false;
  };

  explicit FencedWriter(std::vector<RedisPortOptions> proxies);

  Status connect_to_next_proxy();
  Status reconnect(Error reason);
  bool has_copies() const { return keys_.size() > 1; }
  Status use_copies(std::uint64_t partitions);
  bool do_copies_differ() const;
  void ask_for_bookmark();
  Status receive_bookmark();
  Result<Objection> transact(const CommandBatch& batch, std::size_t first, std::size_t next,
                             const Bookmark& bookmark);
  Status receive_outcome(const CommandBatch& batch, std::size_t first, std::size_t next,
                         Objection& objection);

  std::vector<RedisPortOptions> proxies_;
  std::size_t proxy_;
  std::optional<RedisPort> port_;
  std::uint64_t owner_;
  std::vector<std::string> keys_ = bookmark_keys(1);
  std::vector<std::string> texts_;  // of keys_, as they were last read
  std::optional<Bookmark> bookmark_;
  bool is_bookmark_foreign_ = false;
};

}  // namespace annulus::tools
