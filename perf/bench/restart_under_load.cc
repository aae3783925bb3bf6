// What clients notice of a cluster that was killed and starts again. Its replicas load their whole
// checkpoints and replay the logs after them, and only then execute the commands that have waited.
#include "perf/bench/restart_under_load.h"

#include <algorithm>
#include <future>
#include <optional>
#include <thread>

namespace annulus::bench {
namespace {

constexpr double kLoad = 0.7;  // of the peak
constexpr std::chrono::milliseconds kLookEvery{50};
/// The load goes on for so long after the last old command.
constexpr std::chrono::milliseconds kAfterwards{500};
/// This key is written once, so only checkpoints have it. Reading it shows that they were loaded.
constexpr const char* kReadKey = "read";

/// Replicas write their state when a fifth of a log is used. A sixth leaves room for what is
/// ordered between their turns.
std::uint32_t log_mb_for(std::uint64_t batches, std::uint32_t value_bytes) {
  const std::uint64_t command_bytes = value_bytes + value_bytes / 16 + 64;  // in a log's blocks
  const std::uint64_t bytes = 6 * batches * RedisLoad::kBatch * command_bytes;
  return std::max(64u, static_cast<std::uint32_t>(bytes >> 20));
}

struct RestartFigures {
  std::uint32_t share = 0;
  double old_batches = 0;       // after the newest checkpoint of any replica
  double old_batches_most = 0;  // of the one whose turn is next
  double port = 0;              // seconds from the start of the process
  double last_old = 0;          // seconds from the port
  double first_read = 0;        // seconds from the port
  Noticed noticed;

  double first_new() const { return noticed.answers.front().at; }
};

/// Old commands write the lower half of the keys, and so do the new ones that depend on them.
class Restarts {
 public:
  Restarts(const DurableCluster& cluster, const RestartOptions& options)
      : cluster_(cluster), options_(options), load_(cluster.state_mb, cluster.value_bytes) {
    cluster_.log_mb = log_mb_for(options.old_batches, cluster.value_bytes);
  }

  Status fill();
  annulus::Result<RestartFigures> recover(std::uint32_t share);
  Result result_of(const RestartFigures& seen) const;

 private:
  annulus::Result<ClusterStanding> checkpoint();
  annulus::Result<double> await_old() const;
  annulus::Result<double> read() const;

  DurableCluster cluster_;
  const RestartOptions& options_;
  DurableServer server_;
  RedisLoad load_;
  std::uint64_t decided_ = 0;  // when the cluster was killed
  double rate_ = 0;            // new commands a second
};

Status Restarts::fill() {
  if (const auto port = server_.start(cluster_.command(), load_); !port) return port.error();
  if (const auto set = server_.call({"SET", kReadKey, "kept"}); !set) return set.error();
  if (const auto filled = load_.write_all(); !filled) return filled.error();
  return {};
}

/// Writes until all replicas have a checkpoint of all that was written, but not while they make it.
annulus::Result<ClusterStanding> Restarts::checkpoint() {
  const auto first = server_.standing();
  if (!first) return first;
  for (const Stopwatch watch; watch.seconds() < RedisLoad::kPatienceSeconds;) {
    auto standing = server_.standing();
    if (!standing) return standing;
    if (standing->checkpoints_under_way != 0) {
      std::this_thread::sleep_for(kLookEvery);
      continue;
    }
    if (standing->held_least >= first->decided) return standing;
    const auto written =
        load_.write({.lower_percent = 100, .batches = options_.old_batches / 100 + 1});
    if (!written) return written.error();
  }
  return Error{"the replicas write no checkpoint; is there room in $TMPDIR or /tmp?"};
}

/// The seconds until all replicas have executed all that is old.
annulus::Result<double> Restarts::await_old() const {
  for (const Stopwatch watch; watch.seconds() < RedisLoad::kPatienceSeconds;) {
    std::this_thread::sleep_for(kLookEvery);
    const auto standing = server_.standing();
    if (!standing) return standing.error();
    if (standing->executed < decided_) continue;
    const double seconds = watch.seconds();
    std::this_thread::sleep_for(kAfterwards);
    return seconds;
  }
  return Error{"old commands are still not executed; the cluster:\n" + server_.account()};
}

/// The seconds until a read is answered.
annulus::Result<double> Restarts::read() const {
  const Stopwatch watch;
  const auto reply = server_.call({"GET", kReadKey});
  if (!reply) return reply.error();
  if (*reply != "$4\r\nkept") return Error{"a write is lost, which is a bug: " + *reply};
  return watch.seconds();
}

annulus::Result<RestartFigures> Restarts::recover(std::uint32_t share) {
  const auto before = checkpoint();
  if (!before) return before.error();
  const auto old = load_.write({.lower_percent = 100, .batches = options_.old_batches});
  if (!old) return old.error();
  if (rate_ == 0) rate_ = kLoad * old->per_second();
  const auto after = server_.standing();
  if (!after) return after.error();
  decided_ = after->decided;
  const auto batches_after = [&](std::uint64_t held) {
    return options_.old_batches * static_cast<double>(decided_ - std::min(decided_, held)) /
           static_cast<double>(decided_ - before->decided);
  };

  const auto port = server_.start(cluster_.command(), load_);
  if (!port) return port.error();
  auto awaited = std::async(std::launch::async, [this] { return await_old(); });
  auto reading = std::async(std::launch::async, [this] { return read(); });
  const auto over = [&](const Noticed&) {
    return awaited.wait_for(std::chrono::seconds(0)) == std::future_status::ready;
  };
  const auto noticed = load_.write({.lower_percent = share, .rate = rate_, .until = over});
  const auto last_old = awaited.get();
  if (!last_old) return last_old.error();
  if (!noticed) return noticed.error();
  const auto first_read = reading.get();
  if (!first_read) return first_read.error();
  if (const auto right = load_.read_all(); !right) return right.error();
  return RestartFigures{share,
                        batches_after(after->held_most),
                        batches_after(after->held_least),
                        *port,
                        *last_old,
                        *first_read,
                        *noticed};
}

Result Restarts::result_of(const RestartFigures& seen) const {
  Result result = cluster_.result("under load, " + cluster_.label() + ", " +
                                  std::to_string(seen.share) + " % dependent");
  result.config["load"] = "70 % of the peak";
  result.per_second = rate_;
  result.unit = "commands/s offered";
  result.latency = seen.noticed.latency();
  result.extra = {{"port_ms", seen.port * 1e3},
                  {"first_new_after_port_ms", seen.first_new() * 1e3},
                  {"first_read_after_port_ms", seen.first_read * 1e3},
                  {"last_old_after_port_ms", seen.last_old * 1e3},
                  {"longest_gap_ms", seen.noticed.longest_gap() * 1e3},
                  {"errors", seen.noticed.errors},
                  {"old_batches", seen.old_batches},
                  {"old_batches_most", seen.old_batches_most}};
  return result;
}

}  // namespace

Status run_restarts(const DurableCluster& cluster, const RestartOptions& options, Report& report) {
  Restarts restarts(cluster, options);
  if (Status filled = restarts.fill(); !filled) return filled;
  Panel panel{"a restart under load", "s since the start", "new commands/s", {}};
  for (const std::uint32_t share : options.shares) {
    const auto seen = restarts.recover(share);
    if (!seen) return seen.error();
    if (Status added = report.add(restarts.result_of(*seen)); !added) return added;
    panel.curves.push_back(
        seen->noticed.curve(std::to_string(share) + " % dependent", 0.1, seen->port));
  }
  return plot(options.plot, {panel});
}

Status run_restart_sizes(DurableCluster cluster, std::uint32_t large_mb,
                         const RestartOptions& options, Report& report) {
  cluster.replicas = 1;
  std::optional<double> small_seconds;
  for (const std::uint32_t state_mb : {cluster.state_mb, large_mb}) {
    cluster.state_mb = state_mb;
    Restarts restarts(cluster, options);
    if (Status filled = restarts.fill(); !filled) return filled;
    const auto seen = restarts.recover(0);
    if (!seen) return seen.error();
    Result result = restarts.result_of(*seen);
    const double seconds = seen->port + seen->first_new();
    if (small_seconds) result.extra["outage_beside_small_state"] = seconds / *small_seconds;
    small_seconds = seconds;
    if (Status added = report.add(result); !added) return added;
  }
  return {};
}

}  // namespace annulus::bench
