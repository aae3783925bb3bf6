#include "tools/cli/follow/cut_over.h"

#include <thread>

#include "tools/cli/follow/comparison.h"
#include "tools/cli/follow/expiry_release.h"
#include "tools/cli/follow/snapshot_loader.h"
#include "tools/cli/follow/source_checks.h"
#include "tools/cli/follow/source_connection.h"
#include "tools/cli/follow/write_watch.h"

namespace annulus::tools {
namespace {

/// This is longer than a follower needs to leave a frozen proxy.
constexpr std::chrono::seconds kFollowerStallMax{30};
constexpr std::chrono::milliseconds kCatchUpPause{10};
constexpr std::chrono::milliseconds kQuietTimeMin{200};
/// From this release on, a source sends every expiry time as an absolute one.
constexpr std::uint64_t kExactTimesVersion = 7;
constexpr std::string_view kResumeAdvice =
    "If no client has written to the source since it began, finish it with --cut-over "
    "--skip-comparison. Otherwise follow again with --replace";

struct SourceState {
  StreamPosition position;
  /// Writes of clients raise this count, and expiry does not. Saving a file lowers it, so it serves
  /// only to spare a busy source the snapshot.
  std::uint64_t changes = 0;
  std::uint64_t major_version = 0;
  std::int64_t time_ms = 0;
};

/// It connects each time, because the source may close idle connections. It checks the source's
/// role each time, because a failover may come at any moment.
Result<SourceState> read_source_state(const SourceOptions& source) {
  Result<RedisPort> port = log_in_to_source(source);
  if (!port) return port.error();
  const auto changes = port->info_number("persistence", "rdb_changes_since_last_save");
  const auto version = changes ? port->info_number("server", "redis_version") : changes;
  const auto offset = version ? port->info_number("replication", "master_repl_offset") : version;
  if (!offset) return offset.error();
  const Result<std::string> id = port->info_text("replication", "master_replid");
  const Result<FlatReply> time = id ? port->call({"TIME"}) : id.error();
  if (!time) return time.error();
  if (Status primary = expect_primary(*port); !primary) return primary.error();
  if (Status whole = expect_only_shard(*port); !whole) return whole.error();
  return SourceState{{*id, *offset},
                     *changes,
                     *version,
                     static_cast<std::int64_t>(time->number(0) * 1'000 + time->number(1) / 1'000)};
}

Error still_writing(const SourceOptions& source) {
  return Error{source.server.address() +
               ": clients are still writing to the source; stop them (CLIENT LIST shows them)"};
}

Status expect_no_writes(WriteWatch& watch, const SourceOptions& source) {
  const Result<SourceState> now = read_source_state(source);
  const Result<bool> has_writes = now ? watch.has_writes_before(now->position.offset) : now.error();
  if (!has_writes) return has_writes.error();
  return *has_writes ? still_writing(source) : Status();
}

Status expect_loaded(const std::optional<Bookmark>& bookmark) {
  if (!bookmark) {
    return Error{
        "the cluster follows no source; either the cut-over is complete, or this command has to "
        "run without --cut-over first"};
  }
  if (bookmark->phase != Bookmark::Phase::kLoading) return {};
  return Error{"the cluster lacks a complete snapshot; let the follower load one first"};
}

Status expect_following(const std::optional<Bookmark>& bookmark) {
  if (!bookmark || bookmark->phase == Bookmark::Phase::kLoading) return expect_loaded(bookmark);
  if (bookmark->phase == Bookmark::Phase::kFollowing) return {};
  return Error{bookmark->phase == Bookmark::Phase::kDiverged
                   ? "the follower has ended at a command that it could not apply; start it again"
                   : "an earlier cut-over was interrupted. " + std::string(kResumeAdvice)};
}

/// Returns the state of the source that the cluster has reached.
Result<SourceState> wait_for_follower(const SourceOptions& source, FencedWriter& writer) {
  Result<SourceState> state = read_source_state(source);
  if (!state) return state;
  auto advanced_at = std::chrono::steady_clock::now();
  for (std::uint64_t offset = 0;; std::this_thread::sleep_for(kCatchUpPause)) {
    if (Status read = writer.read_bookmark(); !read) return read.error();
    if (Status following = expect_following(writer.bookmark()); !following) {
      return following.error();
    }
    const StreamPosition& reached = writer.bookmark()->position;
    const bool is_same_stream = reached.replication_id == state->position.replication_id;
    if (is_same_stream && reached.offset >= state->position.offset) return state;
    const auto now = std::chrono::steady_clock::now();
    if (std::exchange(offset, reached.offset) != reached.offset && is_same_stream)
      advanced_at = now;
    if (now - advanced_at > kFollowerStallMax) {
      return Error{"the cluster is not catching up with " + source.server.address() +
                   "; see that a follower of that server runs"};
    }
  }
}

/// Returns the snapshot that the cluster equals apart from `inexact_keys`, and leaves `watch` on
/// the writes after it. A snapshot shows one instant, and takes the source less time than a command
/// for each key would.
Result<RdbFile> confirm_equality(const FollowOptions& options, FencedWriter& writer,
                                 std::optional<WriteWatch>& watch, KeyNames& inexact_keys) {
  const SourceOptions& source = options.source;
  const Result<SourceState> before = wait_for_follower(source, writer);
  if (!before) return before.error();
  std::this_thread::sleep_for(kQuietTimeMin);
  Result<SourceState> state = read_source_state(source);
  if (!state) return state.error();
  if (state->changes > before->changes) return still_writing(source);
  say("The follower has caught up. Receiving a snapshot to compare the cluster with.");
  Result<SourceConnection> connection = SourceConnection::open(source, {});
  Result<RdbFile> snapshot =
      connection ? connection->receive_snapshot(options) : connection.error();
  Result<RdbFile> spool = snapshot ? options.create_spool_file() : snapshot.error();
  if (!spool) return spool;
  watch.emplace(source, std::move(*connection), std::move(*spool));
  if (Status started = watch->start(); !started) return started.error();
  const auto expect_named = [&] {
    return options.ignores_sentinels
               ? Status()
               : expect_named_by_sentinels(source, *watch, writer.bookmark()->sentinels);
  };
  // One round is not enough, because the end of a pause releases outdated announcements.
  if (Status named = expect_named(); !named) return named.error();
  state = wait_for_follower(source, writer);
  Result<RedisPort> port = state ? writer.open_port() : state.error();
  if (!port) return port.error();
  const auto clock = [&source]() -> Result<std::int64_t> {
    const Result<SourceState> now = read_source_state(source);
    return now ? Result<std::int64_t>(now->time_ms) : now.error();
  };
  Comparison comparison(*port, clock, state->major_version >= kExactTimesVersion,
                        writer.bookmark()->has_open_results);
  if (Status compared = comparison.run(*snapshot); !compared) return compared.error();
  if (Status named = expect_named(); !named) return named.error();
  if (Status quiet = expect_no_writes(*watch, source); !quiet) return quiet.error();
  if (const std::uint64_t count = comparison.differences(); count != 0) {
    return Error{"the source and the cluster have " + std::to_string(count) +
                 (count == 1 ? " difference" : " differences") +
                 "; see \"If the two sides differ\" in the manual"};
  }
  // The watch overlooks deletions, so the cluster must get those.
  if (state = wait_for_follower(source, writer); !state) return state.error();
  say("Both sides are equal, with " + keys_text(comparison.keys()) + ".");
  inexact_keys = comparison.inexact_keys();
  return snapshot;
}

Status copy_inexact_keys(FencedWriter& writer, const RdbFile& snapshot, const KeyNames& keys) {
  const auto& [database, name] = *keys.begin();
  say("Copying " + keys_text(keys.size()) + " from the snapshot, such as the " +
      rdb::FileKey{.database = database, .name = name}.description() +
      ", because geo searches and SORT can store slightly different results on the two sides.");
  SnapshotLoader loader(snapshot);
  const Status checked = loader.check();
  return checked ? loader.replace(writer, keys) : checked;
}

Status finish_cut_over(FencedWriter& writer, const RdbFile* snapshot) {
  Status done = snapshot != nullptr ? release_expiry(*snapshot, writer) : release_expiry(writer);
  if (!done) return done;
  Result<RedisPort> port = writer.open_port();
  const Result<FlatReply> deleted =
      port ? port->call(writer.on_bookmark_keys("DEL")) : port.error();
  return deleted ? Status() : deleted.error();
}

}  // namespace

Status cut_over(const FollowOptions& options, FencedWriter& writer) {
  const auto expect_ready = options.skips_comparison ? expect_loaded : expect_following;
  if (Status ready = expect_ready(writer.bookmark()); !ready) return ready;
  std::optional<RdbFile> snapshot;
  std::optional<WriteWatch> watch;
  KeyNames inexact_keys;
  if (!options.skips_comparison) {
    Result<RdbFile> equal = confirm_equality(options, writer, watch, inexact_keys);
    if (!equal) return Error{equal.error().message + ". The cut-over has not begun."};
    snapshot.emplace(std::move(*equal));
  }
  Status done = writer.take_over([&](const auto& found) -> Result<Bookmark> {
    if (Status ready = expect_ready(found); !ready) return ready.error();
    return Bookmark{.phase = Bookmark::Phase::kCuttingOver};
  });
  // The follower may have applied writes until now, and the snapshot has no times for those.
  if (done && watch) done = expect_no_writes(*watch, options.source);
  watch.reset();
  if (done && !inexact_keys.empty()) done = copy_inexact_keys(writer, *snapshot, inexact_keys);
  if (done) done = finish_cut_over(writer, snapshot ? &*snapshot : nullptr);
  if (!done) {
    return Error{done.error().message + ". The cut-over is not complete. " +
                 std::string(kResumeAdvice) + "."};
  }
  say("The cut-over is complete. Applications may use the cluster now.");
  return {};
}

}  // namespace annulus::tools
