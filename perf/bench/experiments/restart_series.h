// Repeated restarts of one cluster in several recovery modes, and their comparison with classic
// recovery. A subclass says what is restarted: the whole server, or one replica.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <string>
#include <vector>

#include "perf/bench/harness/counter_values.h"
#include "perf/bench/harness/durable_server.h"
#include "perf/bench/load/mixed_writes.h"

namespace annulus::bench {

struct RestartOptions {
  std::vector<std::string> modes = {"ranges", "ondemand", "speedy"};  // classic always runs too
  std::uint32_t rounds = 5;
  std::uint32_t old_batches = 20'000;
  /// Percentages of new commands on the half of the keys that the old batches write.
  std::vector<std::uint32_t> shares = {0};
  std::string plot;  // the picture's name, or empty
};

/// The load during a restart.
struct RestartCase {
  std::uint32_t load_percent = 0;  // of the peak; 0: idle
  std::uint32_t dependent_percent = 0;
};

class RestartSeries {
 public:
  RestartSeries(DurableCluster cluster, RestartOptions options);
  RestartSeries(const RestartSeries&) = delete;
  RestartSeries& operator=(const RestartSeries&) = delete;
  virtual ~RestartSeries() = default;

  /// Builds the state once, restarts in every case and mode, reads every key, and then reports.
  Status run(const std::vector<RestartCase>& cases, Report& report);

 protected:
  /// What one restart measured. It has "first_ms" and "loaded_ms", from the start of the process.
  struct Restart {
    std::map<std::string, double> figures;
    Noticed noticed;
    double load_began_s = 0;
    std::vector<std::pair<double, double>> loaded_mb;  // by the seconds since the start
  };
  using Metrics = std::function<annulus::Result<CounterValues>()>;

  /// The modes of each series restart in turn. The papers' modes go first, because they need the
  /// dependency log that only they write.
  virtual std::vector<std::vector<std::string>> series() const {
    return {{"speedy", "ondemand"}, {"ranges", "classic"}};
  }
  virtual Status on_state_built() { return {}; }
  virtual Status on_old_batches_written() { return {}; }
  /// Starts the cluster, or starts it again, in `mode`, and connects the load.
  virtual Status start(const std::string& mode) = 0;
  virtual annulus::Result<Restart> restart(const std::string& mode, const RestartCase& load) = 0;
  virtual std::uint16_t port() const = 0;
  /// Adds the setting and the targets that are particular to the subclass.
  virtual void complete(Result& result, const std::string& mode, const RestartCase& load) const = 0;

  /// Writes `batches` of updates to the lower half of the keys, and the mixed writes.
  Status write_tail(std::uint32_t batches);
  /// Keeps up the load while `watch` runs on another thread.
  Status under_load(const RestartCase& load, Restart& restart,
                    const std::function<Status()>& watch);
  /// Polls until `replicas` have loaded everything, and have executed what was decided before the
  /// start (`decided`) and at the previous poll. Times are those of `since_start`.
  Status await_loaded(const Metrics& metrics, const std::vector<std::string>& replicas,
                      std::uint64_t decided, const Stopwatch& since_start, Restart& restart);

  const DurableCluster cluster_;
  const RestartOptions options_;
  RedisLoad load_;

 private:
  using Rounds = std::map<std::string, std::vector<Restart>>;  // by mode

  Status alternate(const std::vector<std::string>& modes, const std::vector<RestartCase>& cases,
                   std::vector<Rounds>& rounds);
  Result result_of(const Rounds& rounds, const std::string& mode, const RestartCase& load) const;

  MixedWrites mixed_;
  bool built_ = false;
  double peak_ = 0;  // commands a second
  bool loader_metrics_absent_ = false;
};

/// Kills the whole server, and times a read of the key that was written last.
Status run_server_restarts(const DurableCluster& cluster, const RestartOptions& options,
                           const std::vector<RestartCase>& cases, Report& report);
/// The case of ICDCS'17: one replica restarts with the old batches in its tails. Each node is a
/// process, and the cases must have load.
Status run_replica_restarts(const DurableCluster& cluster, const RestartOptions& options,
                            const std::vector<RestartCase>& cases, Report& report);

}  // namespace annulus::bench
