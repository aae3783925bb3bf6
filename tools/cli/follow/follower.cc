#include "tools/cli/follow/follower.h"

#include <algorithm>
#include <numeric>

#include "tools/cli/follow/snapshot_loader.h"
#include "tools/cli/follow/source_checks.h"
#include "tools/cli/follow/stream_receiver.h"
#include "tools/cli/follow/stream_translator.h"

namespace annulus::tools {
namespace {

constexpr std::chrono::seconds kReportInterval{1};
constexpr int kSnapshotAttemptsMax = 5;
/// How much of a backlog goes into one transaction. The cluster is idle for some round trips
/// between two transactions, so a follower catches up sooner with large ones.
constexpr std::size_t kBacklogBytesMax = 2U << 20U;

/// Prints a line about the lag once a second, unless it would repeat the last one.
class LagReport {
 public:
  void update(const StreamReceiver& receiver, std::uint64_t applied_offset, std::uint64_t writes) {
    const auto now = StreamReceiver::Clock::now();
    if (now - printed_at_ < kReportInterval) return;
    const StreamReceiver::Progress progress = receiver.progress();
    const auto elapsed_ms =
        static_cast<std::uint64_t>(in_ms(now - std::exchange(printed_at_, now)));
    const std::uint64_t rate = (writes - std::exchange(writes_, writes)) * 1'000 / elapsed_ms;
    std::string line = "following: " + std::to_string(rate) + " writes/s, lag " +
                       std::to_string(in_ms(progress.delay)) + " ms and " +
                       std::to_string(progress.received.offset - applied_offset) + " bytes" +
                       (progress.is_connected ? "" : ", not connected to the source");
    if (line != line_) say(line);
    line_ = std::move(line);
  }

 private:
  static std::int64_t in_ms(StreamReceiver::Clock::duration time) {
    return std::chrono::duration_cast<std::chrono::milliseconds>(time).count();
  }

  StreamReceiver::Clock::time_point printed_at_ = StreamReceiver::Clock::now();
  std::uint64_t writes_ = 0;
  std::string line_;
};

/// Tells the operator which address the cut-over will need, before the writes are stopped for it.
void report_named_primary(const SentinelAnnouncements& sentinels, std::string& reported) {
  const auto latest =
      std::ranges::max_element(sentinels, {}, [](const auto& each) { return each.second.offset; });
  if (latest == sentinels.end() || latest->second.primary == reported) return;
  reported = latest->second.primary;
  say("A Sentinel names " + rdb::quoted_name(reported) +
      " as the primary. Give that address to --cut-over, and do not use CLIENT PAUSE.");
}

bool belongs_to_follower(const std::optional<Bookmark>& bookmark) {
  return bookmark && bookmark->phase != Bookmark::Phase::kCuttingOver;
}

class Follower {
 public:
  Follower(const FollowOptions& options, FencedWriter& writer)
      : options_(options), writer_(writer) {}

  bool has_begun() const { return has_begun_; }

  /// It returns only after a failure.
  Error run() {
    Result<SourceConnection> first = attach();
    if (!first) return first.error();
    for (SourceConnection connection = std::move(*first);;) {
      Result<SourceConnection> next = follow_one_stream(std::move(connection));
      if (!next) return next.error();
      connection = std::move(*next);
      may_replace_ = false;
    }
  }

 private:
  /// A wrong URL or user must not stop a follower that is running, so those checks come first.
  Result<SourceConnection> attach() {
    if (Status right = expect_right_source(std::nullopt); !right) return right.error();
    const Status usable = belongs_to_follower(writer_.bookmark()) ? take_over() : expect_unused();
    if (!usable) return usable.error();
    const bool resumes = has_begun_ && writer_.bookmark()->phase == Bookmark::Phase::kFollowing;
    const StreamPosition wanted = resumes ? writer_.bookmark()->position : StreamPosition{};
    Result<SourceConnection> connection = SourceConnection::open(options_.source, wanted);
    if (connection && !connection->has_snapshot()) {
      say("The source has resumed its stream at offset " + std::to_string(wanted.offset) + ".");
    }
    return connection;
  }

  /// The cluster may have the last copy of what a source has lost, and a snapshot would delete it.
  Status expect_right_source(const std::optional<StreamPosition>& snapshot) const {
    Result<RedisPort> port = log_in_as_replica(options_.source);
    if (!port) return port.error();
    if (Status whole = expect_only_shard(*port); !whole) return whole;
    const std::optional<Bookmark>& bookmark = writer_.bookmark();
    const bool has_copied =
        belongs_to_follower(bookmark) && bookmark->position.replication_id != StreamPosition::kNoId;
    if (may_replace_ || !has_copied) return {};
    return expect_same_history(*port, bookmark->position, snapshot);
  }

  /// It asks the source only if the snapshot does not simply continue what the cluster has.
  Status expect_right_snapshot(const StreamPosition& start) const {
    const std::optional<Bookmark>& bookmark = writer_.bookmark();
    if (may_replace_ || !bookmark) return {};
    const StreamPosition& copied = bookmark->position;
    const bool continues =
        start.replication_id == copied.replication_id && start.offset >= copied.offset;
    return continues ? Status() : expect_right_source(start);
  }

  Status take_over() {
    Status taken = writer_.take_over([this](const auto& found) -> Result<Bookmark> {
      if (belongs_to_follower(found)) return *found;
      if (Status unused = expect_unused(); !unused) return unused.error();
      return Bookmark{};
    });
    has_begun_ = taken.ok();
    return taken;
  }

  Status expect_unused() const {
    if (options_.replaces) return {};
    if (writer_.bookmark()) {
      return Error{
          "a cut-over has begun; run --cut-over to learn how to finish it, or add --replace to "
          "delete the cluster's keys and start again"};
    }
    Result<RedisPort> port = writer_.open_port();
    if (!port) return port.error();
    const auto counts = port->key_counts();
    if (!counts) return counts.error();
    const auto libraries = port->libraries();
    if (!libraries) return libraries.error();
    const std::uint64_t keys = std::accumulate(counts->begin(), counts->end(), std::uint64_t{0});
    if (keys == 0 && libraries->empty()) return {};
    return Error{port->address() + ": the cluster already has " + keys_text(keys) + " and " +
                 libraries_text(libraries->size()) + "; add --replace to delete them for good"};
  }

  /// Returns the connection of the next snapshot, once the source cannot resume this stream.
  Result<SourceConnection> follow_one_stream(SourceConnection connection) {
    Result<RdbFile> spool = options_.create_spool_file();
    if (!spool) return spool.error();
    std::optional<RdbFile> snapshot;
    if (connection.has_snapshot()) {
      Result<RdbFile> received = receive_snapshot(connection);
      if (!received) return received.error();
      snapshot.emplace(std::move(*received));
    }
    const StreamPosition start = connection.start();
    StreamReceiver receiver(options_.source, std::move(connection), std::move(*spool));
    if (Status started = receiver.start(); !started) return started.error();
    const Status loaded = snapshot ? load(*snapshot, start, receiver) : Status();
    snapshot.reset();
    if (!loaded && !receiver.needs_snapshot()) return loaded.error();
    if (Status applied = loaded ? apply(receiver) : Status(); !applied) return applied.error();
    say("The source cannot resume its stream. A larger repl-backlog-size there makes this rarer.");
    return receiver.release_connection();
  }

  Result<RdbFile> receive_snapshot(SourceConnection& connection) const {
    for (int attempt = 1;; ++attempt) {
      say("Receiving a snapshot from " + options_.source.server.address() + ".");
      Result<RdbFile> snapshot = connection.receive_snapshot(options_);
      if (snapshot || !connection.is_lost()) return snapshot;
      if (attempt == kSnapshotAttemptsMax) {
        return Error{snapshot.error().message + " during " + std::to_string(attempt) +
                     " snapshots in a row; see the source's log, and raise its "
                     "client-output-buffer-limit for replicas if that is the reason"};
      }
      Result<SourceConnection> next =
          SourceConnection::reopen(options_.source, {}, snapshot.error(), [] { return true; });
      if (!next) return next.error();
      connection = std::move(*next);
    }
  }

  Status load(const RdbFile& snapshot, const StreamPosition& start,
              const StreamReceiver& receiver) {
    SnapshotLoader loader(snapshot);
    Status usable = loader.check();
    if (usable && !has_begun_) usable = take_over();
    if (usable) usable = expect_right_snapshot(start);
    if (!usable) return usable;
    return loader.load(writer_, start, [&receiver] { return !receiver.needs_snapshot(); });
  }

  /// Returns success when a new snapshot is needed.
  Status apply(StreamReceiver& receiver) {
    StreamTranslator translator(writer_.bookmark()->position.offset, writer_.bookmark()->database);
    LagReport report;
    std::string named_primary;
    while (!receiver.needs_snapshot()) {
      const Bookmark applied = *writer_.bookmark();
      receiver.set_applied(applied.position.offset);
      report.update(receiver, applied.position.offset, translator.writes());
      const Result<std::string> bytes = receiver.take(kBacklogBytesMax, kReportInterval);
      if (!bytes) return bytes.error();
      if (Status fed = translator.feed(*bytes); !fed) return writer_.abandon(fed.error());
      report_named_primary(translator.sentinels(), named_primary);
      // An idle follower writes an empty step, to notice a cut-over and to record a new id.
      CommandBatch idle(applied.position.offset, applied.database);
      idle.end_step(applied.position.offset);
      Status written =
          writer_.write(bytes->empty() ? idle : translator.batch(), Bookmark::Phase::kFollowing,
                        receiver.progress().received.replication_id, translator.sentinels().size(),
                        translator.has_open_results());
      if (!written) return written;
    }
    return {};
  }

  const FollowOptions& options_;
  FencedWriter& writer_;
  /// Whether this process has been the owner of the bookmark.
  bool has_begun_ = false;
  /// The operator has given --replace for the source as it was at the start.
  bool may_replace_ = options_.replaces;
};

}  // namespace

Status follow_source(const FollowOptions& options, FencedWriter& writer) {
  Follower follower(options, writer);
  const Error failure = follower.run();
  if (!follower.has_begun() || belongs_to_follower(writer.bookmark())) return failure;
  say(writer.bookmark()
          ? "The cut-over has begun, so following has ended."
          : "Following has ended, because a cut-over or a client has deleted the key " +
                std::string(kBookmarkKey) + ".");
  return {};
}

}  // namespace annulus::tools
