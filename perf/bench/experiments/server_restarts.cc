// Restarts a whole server for `annulus bench recovery`, idle or while clients keep writing.
#include "perf/bench/experiments/restart_series.h"

namespace annulus::bench {
namespace {

class ServerRestarts final : public RestartSeries {
 public:
  using RestartSeries::RestartSeries;

 private:
  std::uint16_t port() const override { return server_.port(); }

  std::vector<std::string> command(const std::string& mode) const {
    DurableCluster cluster = cluster_;
    cluster.recovery = mode;
    return cluster.command();
  }

  Status start(const std::string& mode) override {
    const auto started = server_.start(command(mode), load_);
    return started ? Status{} : started.error();
  }

  annulus::Result<Restart> restart(const std::string& mode, const RestartCase& load) override {
    // The tail grows from run to run, so each run adds only a part of the old batches to it.
    if (Status written = write_tail(options_.old_batches / 20 + 1); !written)
      return written.error();
    const auto decided = server_.decided_instance();
    if (!decided) return decided.error();
    if (Status written = server_.write_last_key(); !written) return written.error();
    const auto port_s = server_.start(command(mode), load_);
    if (!port_s) return port_s.error();
    std::vector<std::string> replicas = {"replica1", "replica2"};
    replicas.resize(cluster_.replicas);
    Restart restart;
    const Status done = under_load(load, restart, [&]() -> Status {
      if (Status read = server_.read_last_key(); !read) return read;
      restart.figures["first_ms"] = server_.since_start().seconds() * 1e3;
      return await_loaded([&] { return server_.metrics(); }, replicas, *decided,
                          server_.since_start(), restart);
    });
    if (!done) return Error{done.error().message + "; the cluster reports:\n" + server_.account()};
    restart.figures["port_ms"] = *port_s * 1e3;
    restart.figures["first_after_port_ms"] = restart.figures["first_ms"] - *port_s * 1e3;
    return restart;
  }

  void complete(Result& result, const std::string& mode, const RestartCase& load) const override {
    result.label = "whole server, " + result.label;
    result.config["first"] = "a verified read of the key that was written last";
    if (mode != "ranges" || load.load_percent != 0) return;
    if (cluster_.state_mb >= 4'096) {
      result.targets.push_back({"first read within a fifth of classic's time", "ICDCS'17: 1 / 7.6",
                                result.extra["gamma"] <= 0.2});
    }
    const int limit_ms = cluster_.state_mb <= 512 ? 50 : 200;
    result.targets.push_back(
        {"first read within " + std::to_string(limit_ms) + " ms of the port opening",
         "ICDCS'17: 4,400 ms from the start at 512 MB",
         result.extra["first_after_port_ms"] <= limit_ms});
  }

  DurableServer server_;
};

}  // namespace

Status run_server_restarts(const DurableCluster& cluster, const RestartOptions& options,
                           const std::vector<RestartCase>& cases, Report& report) {
  return ServerRestarts(cluster, options).run(cases, report);
}

}  // namespace annulus::bench
