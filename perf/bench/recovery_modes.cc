// What clients notice of a cluster that was killed and starts again, in every way to recover: how
// long until the first new command is answered, how long until the last old one is executed, and
// how many new ones meanwhile. With none, a few and all of them on keys that old ones wrote.
#include "perf/bench/recovery_modes.h"

#include <algorithm>
#include <array>
#include <future>
#include <optional>
#include <thread>

#include "statemachine/recovery_modes.h"

namespace annulus::bench {
namespace {

constexpr double kLoad = 0.7;  // of the peak
constexpr std::chrono::milliseconds kLookEvery{50};
/// The load goes on for so long after the last old command.
constexpr std::chrono::milliseconds kAfterwards{500};
/// Is read beside the load, which writes: only checkpoints have it.
constexpr const char* kReadKey = "read";

/// ICDCS'17, Table II, a state of 512 MB: seconds until the first new command and the last old one,
/// and new commands a second meanwhile, where none and where 5 % of them depend on old ones.
struct PaperFigures {
  const char* mode;
  std::array<double, 2> first_new;
  std::array<double, 2> last_old;
  std::array<double, 2> new_per_second;
};
constexpr PaperFigures kPaper[] = {
    {"classic", {33.41, 32.37}, {33.41, 32.37}, {0, 0}},
    {"speedy", {10.43, 11.38}, {45.37, 50.50}, {26'242, 11'930}},
    {"ondemand", {4.40, 2.89}, {39.85, 38.30}, {19'702, 9'546}},
};

/// Replicas write their state when a fifth of a log is used. A sixth leaves room for what is
/// ordered between their turns.
std::uint32_t log_mb_for(std::uint64_t batches, std::uint32_t value_bytes) {
  const std::uint64_t command_bytes = value_bytes + value_bytes / 16 + 64;  // in a log's blocks
  const std::uint64_t bytes = 6 * batches * RedisLoad::kBatch * command_bytes;
  return std::max(64u, static_cast<std::uint32_t>(bytes >> 20));
}

struct ModeSeen {
  std::string mode;
  std::uint32_t share = 0;
  double old_batches = 0;       // after the newest checkpoint of any replica
  double old_batches_most = 0;  // of the one whose turn is next
  double port = 0;              // seconds from the start of the process
  double last_old = 0;          // seconds from the port
  double first_read = 0;        // likewise
  Noticed noticed;

  double first_new() const { return noticed.answers.front().at; }
};

/// Old commands write the lower half of the keys, and so do the new ones that depend on them.
class Modes {
 public:
  Modes(const DurableCluster& cluster, const ModesOptions& options)
      : cluster_(cluster), options_(options), load_(cluster.state_mb, cluster.value_bytes) {
    cluster_.log_mb = log_mb_for(options.old_batches, cluster.value_bytes);
  }

  Status fill();
  annulus::Result<ModeSeen> recover(const std::string& mode, std::uint32_t share);
  Result result_of(const ModeSeen& seen) const;

 private:
  annulus::Result<ClusterStanding> checkpoint();
  annulus::Result<double> await_old() const;
  annulus::Result<double> read() const;

  DurableCluster cluster_;
  const ModesOptions& options_;
  DurableServer server_;
  RedisLoad load_;
  std::uint64_t decided_ = 0;  // when the cluster was killed
  double rate_ = 0;            // new commands a second
};

Status Modes::fill() {
  if (const auto port = server_.start(cluster_.command(), load_); !port) return port.error();
  if (const auto set = server_.call({"SET", kReadKey, "kept"}); !set) return set.error();
  if (const auto filled = load_.write_all(); !filled) return filled.error();
  return {};
}

/// Writes until all replicas have a checkpoint of all that was written, but not while they make it.
annulus::Result<ClusterStanding> Modes::checkpoint() {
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
annulus::Result<double> Modes::await_old() const {
  for (const Stopwatch watch; watch.seconds() < RedisLoad::kPatienceSeconds;) {
    std::this_thread::sleep_for(kLookEvery);
    const auto standing = server_.standing();
    if (!standing) return standing.error();
    // Beyond, for a worker that has not had a turn yet has not told what it lacks either.
    if (standing->unrestored != 0 || standing->executed <= decided_) continue;
    const double seconds = watch.seconds();
    std::this_thread::sleep_for(kAfterwards);
    return seconds;
  }
  return Error{"old commands are still not executed; the cluster:\n" + server_.account()};
}

/// The seconds until a read is answered: unlike a write, it cannot be without its part of the
/// state.
annulus::Result<double> Modes::read() const {
  const Stopwatch watch;
  const auto reply = server_.call({"GET", kReadKey});
  if (!reply) return reply.error();
  if (*reply != "$4\r\nkept") return Error{"a write is lost, which is a bug: " + *reply};
  return watch.seconds();
}

annulus::Result<ModeSeen> Modes::recover(const std::string& mode, std::uint32_t share) {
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

  cluster_.recovery = mode;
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
  return ModeSeen{mode,
                  share,
                  batches_after(after->held_most),
                  batches_after(after->held_least),
                  *port,
                  *last_old,
                  *first_read,
                  *noticed};
}

Result Modes::result_of(const ModeSeen& seen) const {
  Result result = cluster_.result(seen.mode + ", " + cluster_.label() + ", " +
                                  std::to_string(seen.share) + " % dependent");
  result.config["load"] = "70 % of the peak";
  result.per_second = seen.noticed.per_second(0, seen.last_old);
  result.unit = "commands/s, new ones until the last old one";
  result.latency = seen.noticed.latency();
  const double kept = result.per_second / rate_;
  result.extra = {{"port_ms", seen.port * 1e3},
                  {"first_new_after_port_ms", seen.first_new() * 1e3},
                  {"first_read_after_port_ms", seen.first_read * 1e3},
                  {"last_old_after_port_ms", seen.last_old * 1e3},
                  {"longest_gap_ms", seen.noticed.longest_gap() * 1e3},
                  {"errors", seen.noticed.errors},
                  {"load_per_second", rate_},
                  {"throughput_ratio", kept},
                  {"old_batches", seen.old_batches},
                  {"old_batches_most", seen.old_batches_most}};
  for (const PaperFigures& paper : kPaper) {
    if (seen.mode != paper.mode || (seen.share != 0 && seen.share != 5)) continue;
    const std::size_t column = seen.share == 0 ? 0 : 1;
    result.extra["paper_first_new_s"] = paper.first_new[column];
    result.extra["paper_last_old_s"] = paper.last_old[column];
    result.extra["paper_new_per_second"] = paper.new_per_second[column];
    result.extra["paper_gamma"] = paper.first_new[column] / kPaper[0].first_new[column];
  }
  if (seen.mode != "ranges") return result;
  result.targets = {
      {"first new command within 10 ms of the port", "an election and two writes to the logs",
       seen.first_new() <= 0.01},
      {"first read within 10 ms of the port", "one key class, read", seen.first_read <= 0.01},
      {"everything within 1.5 s", "1 GB at what a core copies", seen.last_old <= 1.5},
      {"at least 80 % of the load meanwhile", "a fifth of a core is for old ones", kept >= 0.8}};
  return result;
}

/// From the start of the process, for "classic" reads its state before it opens its port.
void compare(const ModeSeen& seen, const ModeSeen& classic, Result& result) {
  const double last_old = (seen.port + seen.last_old) / (classic.port + classic.last_old);
  result.extra["gamma"] = (seen.port + seen.first_new()) / (classic.port + classic.first_new());
  result.extra["last_old_beside_classic"] = last_old;
  if (seen.mode != "ranges") return;
  result.targets.push_back({"everything no later than classic", "the same work", last_old <= 1});
}

}  // namespace

Status run_recovery_modes(const DurableCluster& cluster, const ModesOptions& options,
                          Report& report) {
  Modes modes(cluster, options);
  if (Status filled = modes.fill(); !filled) return filled;
  std::vector<std::string> names = statemachine::recovery_mode_names();
  std::ranges::reverse(names);  // "classic" first
  if (!options.only.empty()) names = {options.only};
  std::vector<Panel> panels;
  for (const std::uint32_t share : options.shares) {
    panels.push_back({std::to_string(share) + " % of new commands depend on old ones",
                      "s since the start",
                      "new commands/s",
                      {}});
    std::optional<ModeSeen> classic;
    for (const std::string& name : names) {
      const auto seen = modes.recover(name, share);
      if (!seen) return Error{name + ": " + seen.error().message};
      if (name == "classic") classic = *seen;
      Result result = modes.result_of(*seen);
      if (classic) compare(*seen, *classic, result);
      if (Status added = report.add(result); !added) return added;
      panels.back().curves.push_back(seen->noticed.curve(name, 0.1, seen->port));
    }
  }
  return plot(options.plot, panels);
}

Status run_recovery_sizes(DurableCluster cluster, std::uint32_t large_mb,
                          const ModesOptions& options, Report& report) {
  cluster.replicas = 1;
  std::optional<ModeSeen> small;
  for (const std::uint32_t state_mb : {cluster.state_mb, large_mb}) {
    cluster.state_mb = state_mb;
    Modes modes(cluster, options);
    if (Status filled = modes.fill(); !filled) return filled;
    const auto seen = modes.recover("ranges", 0);
    if (!seen) return seen.error();
    Result result = modes.result_of(*seen);
    if (small) {
      const double ratio = seen->first_new() / small->first_new();
      const double read_ratio = seen->first_read / small->first_read;
      result.extra["first_read_beside_small_state"] = read_ratio;
      result.extra["first_new_beside_small_state"] = ratio;
      result.targets = {{"first new command within 20 % of that with the small state",
                         "a blind write needs no state", ratio <= 1.2},
                        {"first read within 20 % of that with the small state",
                         "one key class, read", read_ratio <= 1.2}};
    }
    small = *seen;
    if (Status added = report.add(result); !added) return added;
  }
  return {};
}

}  // namespace annulus::bench
