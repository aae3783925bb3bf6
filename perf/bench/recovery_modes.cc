// What clients notice of a cluster that was killed and starts again, in every way to recover: how
// long until the first new command is answered, how long until the last old one is executed, and
// how many new ones meanwhile. With none, a few and all of them on keys that old ones wrote.
#include "perf/bench/recovery_modes.h"

#include <algorithm>
#include <cstdio>
#include <memory>
#include <nlohmann/json.hpp>
#include <random>
#include <thread>

#include "perf/bench/child.h"
#include "statemachine/recovery_modes.h"
#include "tools/redis_link.h"
#include "tools/telemetry.h"

namespace annulus::bench {
namespace {

using Clock = std::chrono::steady_clock;
using Json = nlohmann::json;
using Commands = std::vector<std::vector<std::string>>;

constexpr std::uint32_t kModePipeline = 20;
constexpr std::uint32_t kBulk = 500;
constexpr int kModePatienceSeconds = 120;
constexpr double kLoad = 0.7;  // of the peak
constexpr std::uint32_t kShares[] = {0, 5, 100};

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

double since(Clock::time_point begun) {
  return std::chrono::duration<double>(Clock::now() - begun).count();
}

std::string value_of(std::uint32_t key, std::uint32_t written, std::uint32_t bytes) {
  std::string value = std::to_string(key) + "." + std::to_string(written) + ".";
  value.resize(bytes, 'v');
  return value;
}

/// What the replicas' counters say now. Nobody tells them before the cluster serves.
struct Standing {
  std::uint64_t decided = 0;   // instances
  std::uint64_t executed = 0;  // by the replica that is furthest behind
  std::uint64_t held = 0;      // by its newest checkpoint
  std::uint64_t waits = 0;     // key classes and old commands, of both
};

annulus::Result<Standing> standing(std::uint16_t port) {
  const auto text = tools::fetch_telemetry(tools::telemetry_path("", "dev-" + std::to_string(port)),
                                           "/json", std::chrono::milliseconds(100));
  if (!text) return text.error();
  const Json snapshot = Json::parse(*text);
  Standing found{.executed = ~std::uint64_t{0}, .held = ~std::uint64_t{0}};
  for (const Json& group : snapshot["groups"]) {
    const Json& values = group["values"];
    if (group["stage"] == "order") {
      found.decided = std::max(found.decided, values["decided_instance"].get<std::uint64_t>());
    } else if (group["stage"] == "worker") {
      found.waits += values["classes_missing"].get<std::uint64_t>() +
                     values["old_commands"].get<std::uint64_t>();
    } else if (group["stage"] == "checkpoint") {
      found.held = std::min(found.held, values["held_instance"].get<std::uint64_t>());
    }
  }
  for (const Json& gauge : snapshot["gauges"]) {
    if (gauge["name"] != "executed_instance") continue;
    found.executed = std::min(found.executed, gauge["value"].get<std::uint64_t>());
  }
  return found;
}

/// New commands that were answered together.
struct Answered {
  double at = 0;    // seconds since the start of the process
  double took = 0;  // since they were due
};

struct ModeSeen {
  double port = 0;  // seconds from the start of the process until it serves
  double first_new = 0;
  double last_old = 0;
  std::uint64_t old_instances = 0;
  std::vector<Answered> answered;
};

class Modes {
 public:
  explicit Modes(const ModesOptions& options)
      : options_(options),
        old_keys_(options.old_mb * 1'024),
        keys_(std::max(options.state_mb * 1'024, old_keys_)) {}

  Status run(Report& report);

 private:
  Status begin(const std::string& mode);
  Status write(std::uint32_t keys);
  Status read(std::uint32_t keys);
  annulus::Result<double> peak();
  annulus::Result<ModeSeen> recover(const std::string& mode, std::uint32_t share);
  Status load(tools::RedisLink& link, std::uint32_t share, Clock::time_point begun, ModeSeen& seen);
  Commands draw(std::uint32_t share, std::vector<std::string>& wanted);
  Result result_of(const std::string& mode, std::uint32_t share, const ModeSeen& seen) const;
  Status draw(const std::vector<std::pair<std::string, ModeSeen>>& all) const;

  const ModesOptions& options_;
  const std::uint32_t old_keys_;  // written after the checkpoint, all being well
  const std::uint32_t keys_;
  const ScratchDirectory directory_;
  const std::uint16_t port_ = tools::free_tcp_port();
  std::unique_ptr<Child> cluster_;
  std::vector<std::uint32_t> written_ = std::vector<std::uint32_t>(keys_);
  std::uint64_t fresh_ = 0;  // keys that were new
  double rate_ = 0;          // new commands a second
  std::mt19937_64 random_{1};
};

Status Modes::begin(const std::string& mode) {
  cluster_ = std::make_unique<Child>(std::vector<std::string>{
      "annulus", "dev", "--durability", "disk", "--memory-mb",
      std::to_string(std::max(8'192u, options_.state_mb * 3 / 2)), "--log-mb", "1024", "--recovery",
      mode, "--port", std::to_string(port_), "--dir", directory_.path()});
  const auto begun = Clock::now();
  while (!tools::RedisLink::connect({dataplane::kLoopback, port_})) {
    if (since(begun) > kModePatienceSeconds) return Error{"the cluster does not serve its port"};
    std::this_thread::sleep_for(std::chrono::microseconds(500));
  }
  return {};
}

Status Modes::write(std::uint32_t keys) {
  auto link = tools::RedisLink::connect({dataplane::kLoopback, port_});
  if (!link) return link.error();
  for (std::uint32_t first = 0; first < keys; first += kBulk) {
    Commands commands;
    for (std::uint32_t key = first; key < std::min(first + kBulk, keys); ++key) {
      commands.push_back({"SET", "key" + std::to_string(key),
                          value_of(key, ++written_[key], options_.value_bytes)});
    }
    const auto replies = link->call(commands);
    if (!replies) return replies.error();
    for (const std::string& reply : *replies) {
      if (reply != "+OK") return Error{"a write was answered " + reply.substr(0, 100)};
    }
  }
  return {};
}

/// Whether all are what was written last.
Status Modes::read(std::uint32_t keys) {
  auto link = tools::RedisLink::connect({dataplane::kLoopback, port_});
  if (!link) return link.error();
  for (std::uint32_t first = 0; first < keys; first += kBulk) {
    Commands commands;
    const std::uint32_t end = std::min(first + kBulk, keys);
    for (std::uint32_t key = first; key < end; ++key) {
      commands.push_back({"GET", "key" + std::to_string(key)});
    }
    const auto replies = link->call(commands);
    if (!replies) return replies.error();
    for (std::uint32_t key = first; key < end; ++key) {
      const std::string wanted = value_of(key, written_[key], options_.value_bytes);
      if ((*replies)[key - first].ends_with("\n" + wanted)) continue;
      return Error{"key" + std::to_string(key) + " is not what was written last"};
    }
  }
  return {};
}

/// Reads of keys that old commands wrote, and writes of others.
Commands Modes::draw(std::uint32_t share, std::vector<std::string>& wanted) {
  Commands commands;
  wanted.clear();
  for (std::uint32_t i = 0; i < kModePipeline; ++i) {
    if (random_() % 100 < share) {
      const auto key = static_cast<std::uint32_t>(random_() % old_keys_);
      commands.push_back({"GET", "key" + std::to_string(key)});
      wanted.push_back("\n" + value_of(key, written_[key], options_.value_bytes));
    } else {
      commands.push_back({"SET", "fresh" + std::to_string(++fresh_), "a new one"});
      wanted.push_back("+OK");
    }
  }
  return commands;
}

annulus::Result<double> Modes::peak() {
  auto link = tools::RedisLink::connect({dataplane::kLoopback, port_});
  if (!link) return link.error();
  std::vector<std::string> wanted;
  std::uint32_t calls = 0;
  const auto begun = Clock::now();
  for (; since(begun) < 1; ++calls) {
    if (const auto replies = link->call(draw(5, wanted)); !replies) return replies.error();
  }
  return calls * kModePipeline / since(begun);
}

/// New commands on schedule until all that is old has been executed, and half a second more.
Status Modes::load(tools::RedisLink& link, std::uint32_t share, Clock::time_point begun,
                   ModeSeen& seen) {
  std::vector<std::string> wanted;
  std::uint64_t decided = 0;  // when it was looked first
  double looked = 0;
  for (std::uint64_t i = 0; seen.last_old == 0 || since(begun) < seen.last_old + 0.5; ++i) {
    const double due = seen.port + static_cast<double>(i * kModePipeline) / rate_;
    if (const double early = due - since(begun); early > 0) {
      std::this_thread::sleep_for(std::chrono::duration<double>(early));
    }
    const auto replies = link.call(draw(share, wanted));
    if (!replies) return replies.error();
    for (std::size_t k = 0; k < wanted.size(); ++k) {
      if (!(*replies)[k].ends_with(wanted[k])) return Error{"a new command was answered wrongly"};
    }
    const double now = since(begun);
    seen.answered.push_back({now, now - due});
    if (seen.first_new == 0) seen.first_new = now;
    if (seen.last_old != 0 || now < looked + 0.01) continue;
    if (now > kModePatienceSeconds) return Error{"old commands are still not executed"};
    const auto found = standing(port_);
    looked = since(begun);
    if (!found) continue;
    if (decided == 0) {
      decided = found->decided;
      seen.old_instances = decided - std::min(found->held, decided);
    }
    if (found->waits == 0 && found->executed >= decided) seen.last_old = now;
  }
  return {};
}

annulus::Result<ModeSeen> Modes::recover(const std::string& mode, std::uint32_t share) {
  if (Status written = write(old_keys_); !written) return written.error();
  cluster_->end_at_once();
  ModeSeen seen;
  const auto begun = Clock::now();
  if (Status serves = begin(mode); !serves) return serves.error();
  seen.port = since(begun);
  auto link = tools::RedisLink::connect({dataplane::kLoopback, port_});
  if (!link) return link.error();
  if (Status loaded = load(*link, share, begun, seen); !loaded) return loaded.error();
  if (Status right = read(old_keys_); !right) return right.error();
  return seen;
}

Result Modes::result_of(const std::string& mode, std::uint32_t share, const ModeSeen& seen) const {
  Result result;
  result.experiment = "recovery";
  result.label = mode + ", " + std::to_string(share) + " % of new commands depend on old ones";
  result.config = {{"state_mb", std::to_string(options_.state_mb)},
                   {"old_mb", std::to_string(options_.old_mb)},
                   {"value_bytes", std::to_string(options_.value_bytes)},
                   {"load", std::to_string(static_cast<int>(kLoad * 100)) + " % of the peak"}};
  std::vector<double> took;
  double gap = 0;
  double last = seen.port;
  std::uint64_t meanwhile = 0;
  for (const Answered& each : seen.answered) {
    took.push_back(each.took);
    gap = std::max(gap, each.at - last);
    last = each.at;
    meanwhile += each.at <= seen.last_old ? kModePipeline : 0;
  }
  std::ranges::sort(took);
  result.per_second = static_cast<double>(meanwhile) / std::max(seen.last_old - seen.port, 1e-3);
  result.unit = "new commands/s until the last old one";
  result.latency = {took[took.size() / 2] * 1e6, took[took.size() * 99 / 100] * 1e6,
                    took[took.size() * 999 / 1'000] * 1e6, took.back() * 1e6};
  const double first_ms = (seen.first_new - seen.port) * 1e3;
  const double kept = result.per_second / rate_;
  result.extra = {{"port_ms", seen.port * 1e3},
                  {"first_new_after_port_ms", first_ms},
                  {"last_old_after_port_ms", (seen.last_old - seen.port) * 1e3},
                  {"longest_gap_ms", gap * 1e3},
                  {"throughput_ratio", kept},
                  {"old_instances", static_cast<double>(seen.old_instances)}};
  for (const PaperFigures& paper : kPaper) {
    if (mode != paper.mode || share > 5) continue;
    const std::size_t column = share == 0 ? 0 : 1;
    result.extra["paper_first_new_s"] = paper.first_new[column];
    result.extra["paper_last_old_s"] = paper.last_old[column];
    result.extra["paper_new_per_second"] = paper.new_per_second[column];
  }
  if (mode == statemachine::kRecoveryModes[0].name) {
    result.targets = {
        {"first new command within 10 ms of the port", "one key class, read", first_ms <= 10},
        {"everything within 1.5 s", "1 GB at what a core copies", seen.last_old - seen.port <= 1.5},
        {"at least 80 % of the load meanwhile", "a fifth of a core is for old ones", kept >= 0.8}};
  }
  return result;
}

/// New commands a second over time, by mode.
Status Modes::draw(const std::vector<std::pair<std::string, ModeSeen>>& all) const {
  constexpr double kStep = 0.05;
  std::FILE* gnuplot = popen("gnuplot", "w");
  if (gnuplot == nullptr) return Error{"gnuplot cannot be started: install gnuplot-nox"};
  std::fprintf(gnuplot,
               "set terminal pngcairo size 900,500\nset output '%s'\nset grid\nset key outside\n"
               "set title 'new commands after a kill of the whole cluster'\n"
               "set xlabel 's since its start'\nset ylabel 'commands/s'\n",
               options_.plot.c_str());
  std::string plots;
  for (std::size_t i = 0; i < all.size(); ++i) {
    std::fprintf(gnuplot, "$mode%zu << END\n", i);
    std::vector<std::uint32_t> steps;
    for (const Answered& each : all[i].second.answered) {
      steps.resize(std::max(steps.size(), static_cast<std::size_t>(each.at / kStep) + 1));
      steps[static_cast<std::size_t>(each.at / kStep)] += kModePipeline;
    }
    for (std::size_t k = 0; k < steps.size(); ++k) {
      std::fprintf(gnuplot, "%g %g\n", static_cast<double>(k) * kStep, steps[k] / kStep);
    }
    std::fprintf(gnuplot, "END\n");
    plots += (i == 0 ? "plot $mode" : ", $mode") + std::to_string(i) + " with steps lw 2 title '" +
             all[i].first + "'";
  }
  std::fprintf(gnuplot, "%s\n", plots.c_str());
  if (pclose(gnuplot) != 0) return Error{options_.plot + ": gnuplot failed"};
  return {};
}

Status Modes::run(Report& report) {
  if (directory_.path().empty()) return Error{"no directory can be made in $TMPDIR or /tmp"};
  if (Status serves = begin("ranges"); !serves) return serves;
  if (Status written = write(keys_); !written) return written;
  const auto most = peak();
  if (!most) return most.error();
  rate_ = kLoad * *most;
  std::vector<std::pair<std::string, ModeSeen>> drawn;
  for (const std::uint32_t share : kShares) {
    for (const statemachine::RecoveryMode& mode : statemachine::kRecoveryModes) {
      const std::string name(mode.name);
      if (!options_.only.empty() && name != options_.only) continue;
      const auto seen = recover(name, share);
      if (!seen) return Error{name + ": " + seen.error().message};
      if (Status added = report.add(result_of(name, share, *seen)); !added) return added;
      if (share == 5) drawn.emplace_back(name, *seen);
    }
  }
  return options_.plot.empty() ? Status{} : draw(drawn);
}

}  // namespace

Status run_recovery_modes(const ModesOptions& options, Report& report) {
  return Modes(options).run(report);
}

}  // namespace annulus::bench
