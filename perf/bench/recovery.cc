// After a power cut of everything: how long until a cluster with logs answers again, and until all
// of its state has been read back, beside redis-server with an append-only file of the same
// content.
#include <CLI/CLI.hpp>
#include <algorithm>
#include <array>
#include <chrono>
#include <cstdio>
#include <memory>
#include <string>
#include <thread>
#include <vector>

#include "perf/bench/child.h"
#include "perf/bench/experiment.h"
#include "perf/bench/recovery_modes.h"
#include "statemachine/recovery_modes.h"
#include "tools/redis_link.h"

namespace annulus::bench {
namespace {

using Clock = std::chrono::steady_clock;

constexpr int kPatienceSeconds = 300;
constexpr std::uint32_t kPipeline = 500;

struct RecoveryOptions {
  std::string part = "all";
  std::uint32_t rounds = 3;
  std::uint32_t state_mb = 512;
  std::uint32_t value_bytes = 1'024;
  std::uint32_t writes = 2;  // of each key: what a log holds, and a state does not
  ModesOptions modes;
};

struct Server {
  std::string name;
  std::vector<std::string> command;  // but for port and directory
  std::string port;
  std::string directory;
  std::vector<std::string> arguments(std::uint16_t at, const std::string& in) const {
    std::vector<std::string> all = command;
    all.insert(all.end(), {port, std::to_string(at), directory, in});
    return all;
  }
};

struct RecoverySeen {
  double first_ms = 0;  // from the start of the process to the first right answer
  double whole_ms = 0;  // until every value has been read
};

std::string value_of(std::uint32_t key, std::uint32_t written, const RecoveryOptions& options) {
  std::string value = std::to_string(key) + "." + std::to_string(written) + ".";
  value.resize(options.value_bytes, 'v');
  return value;
}

std::uint32_t keys(const RecoveryOptions& options) {
  const std::uint64_t bytes = std::uint64_t{options.state_mb} << 20;
  return std::max(kPipeline, static_cast<std::uint32_t>(bytes / options.value_bytes));
}

/// `command` for each key, and what each is to be answered.
template <typename Command, typename Wanted>
Status run_all(std::uint16_t port, const RecoveryOptions& options, Command&& command,
               Wanted&& wanted) {
  auto link = tools::RedisLink::connect({dataplane::kLoopback, port});
  if (!link) return link.error();
  std::vector<std::vector<std::string>> commands;
  for (std::uint32_t first = 0; first < keys(options); first += kPipeline) {
    commands.clear();
    const std::uint32_t end = std::min(first + kPipeline, keys(options));
    for (std::uint32_t key = first; key < end; ++key) commands.push_back(command(key));
    const auto replies = link->call(commands);
    if (!replies) return replies.error();
    for (std::uint32_t key = first; key < end; ++key) {
      const std::string& reply = replies.value()[key - first];
      if (reply == wanted(key)) continue;
      return Error{"key " + std::to_string(key) + " was answered " + reply.substr(0, 100)};
    }
  }
  return {};
}

Status write_all(std::uint16_t port, const RecoveryOptions& options) {
  for (std::uint32_t written = 1; written <= options.writes; ++written) {
    const Status done = run_all(
        port, options,
        [&](std::uint32_t key) -> std::vector<std::string> {
          return {"SET", "key" + std::to_string(key), value_of(key, written, options)};
        },
        [](std::uint32_t) { return std::string("+OK"); });
    if (!done) return done;
  }
  return {};
}

std::string last_value(std::uint32_t key, const RecoveryOptions& options) {
  return "$" + std::to_string(options.value_bytes) + "\r\n" +
         value_of(key, options.writes, options);
}

/// Asks again and again, as a client does whose server is away.
Status await_answer(std::uint16_t port, const RecoveryOptions& options, Clock::time_point end) {
  while (Clock::now() < end) {
    if (auto link = tools::RedisLink::connect({dataplane::kLoopback, port})) {
      const auto replies = link->call({{"GET", "key0"}});
      if (replies && replies.value()[0] == last_value(0, options)) return {};
      if (replies && replies.value()[0].front() == '$') {
        return Error{"the first answer is not what was written last"};
      }
    }
    std::this_thread::sleep_for(std::chrono::milliseconds(2));
  }
  return Error{"no answer within " + std::to_string(kPatienceSeconds) + " s"};
}

annulus::Result<RecoverySeen> cut_power(const Server& server, const RecoveryOptions& options) {
  const ScratchDirectory directory;
  if (directory.path().empty()) return Error{"no directory can be made in $TMPDIR or /tmp"};
  const std::uint16_t port = tools::free_tcp_port();
  const auto patience = std::chrono::seconds(kPatienceSeconds);
  {
    Child first(server.arguments(port, directory.path()));
    // Both serve once they answer at all.
    while (!tools::RedisLink::connect({dataplane::kLoopback, port})) {
      std::this_thread::sleep_for(std::chrono::milliseconds(10));
    }
    if (Status written = write_all(port, options); !written) return written.error();
    first.end_at_once();
  }
  const auto begun = Clock::now();
  const auto ms = [&] {
    return std::chrono::duration<double, std::milli>(Clock::now() - begun).count();
  };
  RecoverySeen seen;
  Child second(server.arguments(port, directory.path()));
  if (Status answers = await_answer(port, options, begun + patience); !answers) {
    return answers.error();
  }
  seen.first_ms = ms();
  const Status whole = run_all(
      port, options,
      [](std::uint32_t key) -> std::vector<std::string> {
        return {"GET", "key" + std::to_string(key)};
      },
      [&](std::uint32_t key) { return last_value(key, options); });
  if (!whole) return whole.error();
  seen.whole_ms = ms();
  return seen;
}

/// What a server has done in all rounds, and how its first answers relate to redis-server's.
struct Seens {
  std::vector<double> first_ms;
  std::vector<double> whole_ms;
  std::vector<double> ratios;
};

Result result_of(const std::string& label, const Seens& seens, const RecoveryOptions& options) {
  Result result;
  result.experiment = "recovery";
  result.label = "power cut, " + std::to_string(options.state_mb) + " MB of values, " + label;
  result.unit = "MB/s to the first answer";
  result.has_latency = false;
  result.per_second = options.state_mb * 1e3 / spread_of(seens.first_ms).median;
  result.config = {{"durability", "disk"},
                   {"transport", "local"},
                   {"acceptors", "3"},
                   {"replicas", "2"},
                   {"value_bytes", std::to_string(options.value_bytes)},
                   {"writes_of_each_key", std::to_string(options.writes)},
                   {"rounds", std::to_string(options.rounds)}};
  note(result, "first_answer_ms", spread_of(seens.first_ms));
  note(result, "all_read_ms", spread_of(seens.whole_ms));
  note(result, "first_answer_ratio", spread_of(seens.ratios));
  return result;
}

Server cluster(const std::string& recovery) {
  return {"recovery = \"" + recovery + "\"",
          {"annulus", "dev", "--durability", "disk", "--memory-mb", "8192", "--recovery", recovery},
          "--port",
          "--dir"};
}

Status beside_redis(const RecoveryOptions& options, Report& report) {
  if (Status found = require_program("redis-server", "redis-server"); !found) return found;
  const Server servers[] = {
      {"redis-server",
       {"redis-server", "--bind", "127.0.0.1", "--save", "", "--appendonly", "yes", "--appendfsync",
        "always"},  // as the cluster; else it may lose what it has answered
       "--port",
       "--dir"},
      cluster("ranges"),
      cluster("classic")};
  std::array<Seens, std::size(servers)> seens;
  for (std::uint32_t round = 0; round < options.rounds; ++round) {
    for (std::size_t i = 0; i < seens.size(); ++i) {
      const auto seen = cut_power(servers[i], options);
      if (!seen) return Error{servers[i].name + ": " + seen.error().message};
      seens[i].first_ms.push_back(seen->first_ms);
      seens[i].whole_ms.push_back(seen->whole_ms);
      seens[i].ratios.push_back(seen->first_ms / seens[0].first_ms.back());
    }
  }
  for (std::size_t i = 0; i < seens.size(); ++i) {
    const Status added = report.add(result_of(servers[i].name, seens[i], options));
    if (!added) return added;
  }
  return {};
}

Status run(const RecoveryOptions& options, Report& report) {
  if (options.part != "modes") {
    if (Status done = beside_redis(options, report); !done) return done;
  }
  if (options.part == "redis") return {};
  ModesOptions modes = options.modes;
  modes.state_mb = options.state_mb;
  modes.old_mb = std::min(modes.old_mb, modes.state_mb);
  modes.value_bytes = options.value_bytes;
  return run_recovery_modes(modes, report);
}

}  // namespace

Experiment recovery_experiment() {
  const auto options = std::make_shared<RecoveryOptions>();
  return {"recovery",
          "kill -9 of a whole cluster with logs, and its start: in turn with redis-server and its "
          "append-only file, and under load in every way to recover",
          "15 min",
          [options](CLI::App& app) {
            app.add_option("--part", options->part, "beside redis-server, or all modes, or both")
                ->check(CLI::IsMember({"all", "redis", "modes"}))
                ->capture_default_str();
            app.add_option("--rounds", options->rounds, "beside redis-server")
                ->check(CLI::Range(1, 1'000))
                ->capture_default_str();
            app.add_option("--state-mb,--mb", options->state_mb, "of values")
                ->check(CLI::Range(1, 100'000))
                ->capture_default_str();
            app.add_option("--value-bytes", options->value_bytes, "of each")
                ->check(CLI::Range(32, 65'536))
                ->capture_default_str();
            app.add_option("--writes", options->writes, "of each key, beside redis-server")
                ->check(CLI::Range(1, 100))
                ->capture_default_str();
            app.add_option("--mode", options->modes.only, "only one of them; otherwise all")
                ->check(CLI::IsMember(statemachine::recovery_mode_names()));
            app.add_option("--old-mb", options->modes.old_mb,
                           "of values written after the checkpoint, with all modes")
                ->check(CLI::Range(1, 3'000))
                ->capture_default_str();
            app.add_option("--plot", options->modes.plot,
                           "picture of the throughput in all modes, as a png");
          },
          [options](Report& report) { return run(*options, report); }};
}

}  // namespace annulus::bench
