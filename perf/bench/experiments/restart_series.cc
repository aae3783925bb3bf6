#include "perf/bench/experiments/restart_series.h"

#include <algorithm>
#include <cstdio>
#include <future>
#include <thread>
#include <utility>

namespace annulus::bench {
namespace {

/// ICDCS'17, Table II: 512 MB, 20,000 old batches, 70 % of the peak load.
struct PaperRestart {
  const char* mode;
  std::uint32_t dependent_percent;
  double first_new_s;
  double last_old_s;
};
constexpr PaperRestart kPaperRestarts[] = {
    {"classic", 0, 33.41, 33.41}, {"speedy", 0, 10.43, 45.37}, {"ondemand", 0, 4.40, 39.85},
    {"classic", 5, 32.37, 32.37}, {"speedy", 5, 11.38, 50.50}, {"ondemand", 5, 2.89, 38.30}};

}  // namespace

RestartSeries::RestartSeries(DurableCluster cluster, RestartOptions options)
    : cluster_(std::move(cluster)), options_(std::move(options)), load_(cluster_.make_load()) {}

Status RestartSeries::write_tail(std::uint32_t batches) {
  const auto written = load_.run({.lower_percent = 100, .pipelines = batches});
  if (!written) return written.error();
  return mixed_.write(port());
}

Status RestartSeries::under_load(const RestartCase& load, Restart& restart,
                                 const std::function<Status()>& watch) {
  if (load.load_percent == 0) return watch();
  auto watched = std::async(std::launch::async, watch);
  const auto over = [&](const Noticed&) {
    return watched.wait_for(std::chrono::seconds(0)) == std::future_status::ready;
  };
  const double rate = peak_ * load.load_percent / 100;
  auto noticed = load_.run({.rate = rate, .lower_percent = load.dependent_percent, .until = over});
  if (Status done = watched.get(); !done) return done;
  if (!noticed) return noticed.error();
  restart.figures["offered_per_second"] = rate;
  restart.figures["longest_gap_ms"] = noticed->longest_gap() * 1e3;
  restart.figures["errors"] = static_cast<double>(noticed->errors);
  restart.noticed = std::move(noticed).value();
  return {};
}

Status RestartSeries::await_loaded(const Metrics& metrics, const std::vector<std::string>& replicas,
                                   std::uint64_t decided, const Stopwatch& since_start,
                                   Restart& restart) {
  for (std::uint64_t wanted = decided; since_start.seconds() < RedisLoad::kPatienceSeconds;) {
    const auto values = metrics();
    if (!values) return values.error();
    const double now = since_start.seconds();
    restart.loaded_mb.emplace_back(
        now, static_cast<double>(values->sum("loader", "bytes_from_disk")) / 1e6);
    bool loaded = true;
    for (const std::string& replica : replicas) {
      const auto executed = values->most("worker", "executed_instance", replica);
      if (!executed) return executed.error();
      const auto recovering = values->most("order", "recovering", replica);
      if (!recovering) return recovering.error();
      const auto missing = values->most("loader", "classes_missing", replica);
      loader_metrics_absent_ |= !missing;
      loaded = loaded && *executed >= wanted && *recovering == 0 && (!missing || *missing == 0);
    }
    if (loaded) {
      restart.figures["loaded_ms"] = now * 1e3;
      for (const char* name : {"bytes_from_disk", "bytes_from_peers"}) {
        const auto bytes = values->most("loader", name, replicas.front());
        loader_metrics_absent_ |= !bytes;
        if (bytes) restart.figures[name] = static_cast<double>(*bytes);
      }
      return {};
    }
    const auto newest = values->most("order", "decided_instance");
    if (!newest) return newest.error();
    wanted = std::max(wanted, *newest);
    // Polling takes CPU time from the recovery, so its resolution is 2 % of the time so far.
    std::this_thread::sleep_for(std::chrono::duration<double>(std::max(0.005, now / 50)));
  }
  return Error{"the replicas have not loaded their state and caught up within " +
               std::to_string(RedisLoad::kPatienceSeconds) + " s of the restart"};
}

Status RestartSeries::alternate(const std::vector<std::string>& modes,
                                const std::vector<RestartCase>& cases,
                                std::vector<Rounds>& rounds) {
  if (modes.empty()) return {};
  if (Status started = start(modes.front()); !started) return started;
  // A sweep also waits until a restarted cluster has loaded every class.
  const auto swept = std::exchange(built_, true) ? load_.read_all() : load_.write_all();
  if (!swept) return swept.error();
  if (Status prepared = on_state_built(); !prepared) return prepared;
  const auto peak = load_.run({.lower_percent = 100, .pipelines = options_.old_batches});
  if (!peak) return peak.error();
  if (Status prepared = on_old_batches_written(); !prepared) return prepared;
  // All modes get the same load, so only the first series sets it.
  if (peak_ == 0) peak_ = peak->per_second();
  for (std::size_t i = 0; i < cases.size(); ++i) {
    for (std::uint32_t round = 0; round < options_.rounds; ++round) {
      for (const std::string& mode : modes) {
        const CheckedCommands::Versions before = load_.commands().versions();
        auto measured = restart(mode, cases[i]);
        if (!measured) return Error{"recovery = " + mode + ": " + measured.error().message};
        if (const auto right = load_.read_since(before); !right) return right.error();
        if (Status right = mixed_.verify(port()); !right) return right;
        rounds[i][mode].push_back(std::move(measured).value());
      }
    }
  }
  return {};
}

Result RestartSeries::result_of(const Rounds& rounds, const std::string& mode,
                                const RestartCase& load) const {
  const bool idle = load.load_percent == 0;
  Result result =
      cluster_.result(cluster_.label() + ", " + mode + ", " +
                      (idle ? "idle"
                            : std::to_string(load.load_percent) + " % load, " +
                                  std::to_string(load.dependent_percent) + " % dependent"));
  result.config["recovery"] = mode;
  result.config["rounds"] = std::to_string(options_.rounds);
  result.config["old_batches"] = std::to_string(options_.old_batches);
  std::map<std::string, std::vector<double>> figures;
  std::vector<Restart> sorted = rounds.at(mode);
  for (const Restart& each : sorted) {
    for (const auto& [name, value] : each.figures) figures[name].push_back(value);
  }
  for (const auto& [name, values] : figures) note(result, name, spread_of(values));
  std::ranges::sort(sorted, {}, [](const Restart& each) { return each.figures.at("loaded_ms"); });
  const Noticed& noticed = sorted[sorted.size() / 2].noticed;
  result.unit = idle ? "commands/s at the peak" : "commands/s during recovery";
  result.per_second = idle ? peak_ : noticed.per_second();
  result.has_latency = !idle;
  result.latency = noticed.latency();
  const auto to_classic = [&](const char* name) {
    const auto figure = [&](const Restart& each) { return each.figures.at(name); };
    return result.extra.at(name) / spread_of(rounds.at("classic"), figure).median;
  };
  const double gamma = result.extra["gamma"] = to_classic("first_ms");
  const double loaded = result.extra["loaded_to_classic"] = to_classic("loaded_ms");
  for (const PaperRestart& paper : kPaperRestarts) {
    if (idle || mode != paper.mode || load.dependent_percent != paper.dependent_percent) continue;
    result.extra["paper_first_ms"] = paper.first_new_s * 1e3;
    result.extra["paper_loaded_ms"] = paper.last_old_s * 1e3;
  }
  if (loader_metrics_absent_) result.config["absent_metrics"] = "loader.*";
  if (mode == "ranges") {
    result.targets.push_back(
        {"gamma at most 0.05", "ICDCS'17: 0.13, and 0.09 with 5 % dependent", gamma <= 0.05});
    if (!loader_metrics_absent_ && load.load_percent <= 50) {
      result.targets.push_back({std::string("everything loaded within ") + (idle ? "1.3" : "2") +
                                    " times classic's time",
                                "ICDCS'17, under load: 1.19 on demand, 1.36 speedy",
                                loaded <= (idle ? 1.3 : 2)});
    }
  }
  complete(result, mode, load);
  return result;
}

Status RestartSeries::run(const std::vector<RestartCase>& cases, Report& report) {
  const auto chosen = [&](std::vector<std::string> modes) {
    std::erase_if(modes, [&](const std::string& mode) {
      return mode != "classic" && std::ranges::count(options_.modes, mode) == 0;
    });
    return modes;
  };
  std::vector<Rounds> rounds(cases.size());
  for (const std::vector<std::string>& modes : series()) {
    if (Status ran = alternate(chosen(modes), cases, rounds); !ran) return ran;
  }
  if (const auto right = load_.read_all(); !right) return right.error();
  if (loader_metrics_absent_) {
    std::printf(
        "The replicas lack the loader's metrics, so the time until everything is loaded may be "
        "too low.\n");
  }
  std::vector<Panel> panels;
  for (std::size_t i = 0; i < cases.size(); ++i) {
    Panel panel{
        std::to_string(cases[i].dependent_percent) + " % dependent", "s", "new commands/s", {}};
    Panel progress{panel.title, "s", "MB of the checkpoint loaded", {}};
    for (const std::string& mode : chosen({"classic", "speedy", "ondemand", "ranges"})) {
      if (Status added = report.add(result_of(rounds[i], mode, cases[i])); !added) return added;
      const Restart& last = rounds[i].at(mode).back();
      if (last.noticed.commands == 0) continue;
      panel.curves.push_back(
          last.noticed.curve(mode, last.noticed.seconds / 40, last.load_began_s));
      progress.curves.push_back({mode, last.loaded_mb});
    }
    if (!panel.curves.empty()) panels.insert(panels.end(), {panel, progress});
  }
  return panels.empty() ? Status{} : plot(options_.plot, panels);
}

}  // namespace annulus::bench
