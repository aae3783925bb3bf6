#include "perf/bench/harness/durable_server.h"

#include <algorithm>
#include <nlohmann/json.hpp>
#include <thread>

#include "node/server/telemetry/telemetry.h"

namespace annulus::bench {

std::uint32_t DurableCluster::memory_mb() const { return std::max(8'192u, state_mb * 3 / 2); }

std::vector<std::string> DurableCluster::command() const {
  std::vector<std::string> words = {"annulus", "dev", "--durability", "disk"};
  words.insert(words.end(), {"--memory-mb", std::to_string(memory_mb())});
  words.insert(words.end(), {"--log-mb", std::to_string(log_mb), "--recovery", recovery});
  if (replicas != 2) words.insert(words.end(), {"--replicas", std::to_string(replicas)});
  return words;
}

RedisLoad DurableCluster::make_load() const {
  const ClientWorkload workload{
      .connections = kConnections, .pipeline = kPipeline, .value_bytes = value_bytes};
  const std::uint64_t keys = ((std::uint64_t{state_mb} << 20) - 1) / value_bytes + 1;
  // Each connection needs a key in either half.
  const auto count = static_cast<std::uint32_t>(std::max<std::uint64_t>(keys, 2ULL * kConnections));
  return RedisLoad(CheckedCommands(workload, count, "", {.prefix = ""}), {.retries_errors = true});
}

std::string DurableCluster::label() const {
  return std::to_string(state_mb) + " MB, " + std::to_string(replicas) +
         (replicas == 1 ? " replica" : " replicas");
}

Result DurableCluster::result(const std::string& label) const {
  return {.experiment = "recovery",
          .label = label,
          .config = {{"durability", "disk"},
                     {"transport", "local"},
                     {"acceptors", "3"},
                     {"replicas", std::to_string(replicas)},
                     {"state_mb", std::to_string(state_mb)},
                     {"log_mb", std::to_string(log_mb)},
                     {"key_bytes", "8"},
                     {"value_bytes", std::to_string(value_bytes)},
                     {"connections", std::to_string(kConnections)},
                     {"batch", std::to_string(kPipeline)}}};
}

annulus::Result<double> DurableServer::start(std::vector<std::string> command, RedisLoad& load) {
  if (directory_.path().empty()) return Error{"cannot create a directory in $TMPDIR or /tmp"};
  command.insert(command.end(), {"--port", std::to_string(port()), "--dir", directory_.path()});
  if (process_ != nullptr) process_->end_at_once();
  const Stopwatch watch;
  since_start_ = {};
  process_ = std::make_unique<Child>(command);
  while (!tools::RedisLink::connect({dataplane::kLoopback, port()})) {
    const bool late = watch.seconds() > RedisLoad::kPatienceSeconds;
    if (process_->ended() || late) {
      // What was killed holds its files until the disk is done with them.
      if (late || process_->output().find("is in use by another process") == std::string::npos) {
        return Error{command[0] + " does not serve; its output: " + process_->output()};
      }
      since_start_ = {};
      process_ = std::make_unique<Child>(command);
    }
    std::this_thread::sleep_for(std::chrono::microseconds(500));
  }
  const double port_s = since_start_.seconds();
  if (Status connected = load.connect({port()}); !connected) return connected.error();
  return port_s;
}

Status DurableServer::write_last_key() {
  const std::string key = "last:" + std::to_string(++last_key_);
  const auto reply = call({"SET", key, key});
  return reply ? Status{} : reply.error();
}

Status DurableServer::read_last_key() const {
  const std::string key = "last:" + std::to_string(last_key_);
  const auto reply = call({"GET", key});
  if (!reply) return reply.error();
  if (*reply == "$" + std::to_string(key.size()) + "\r\n" + key) return {};
  return Error{
      "the write of '" + key +
      "' was acknowledged just before the kill and is lost, which is a bug: GET returned " +
      *reply};
}

annulus::Result<std::string> DurableServer::call(const std::vector<std::string>& command) const {
  auto link = tools::RedisLink::connect({dataplane::kLoopback, port()});
  if (!link) return link.error();
  link->set_patience(RedisLoad::kPatienceSeconds);
  for (const Stopwatch watch;; std::this_thread::sleep_for(std::chrono::milliseconds(1))) {
    const auto replies = link->call({command});
    if (!replies) return replies.error();
    if (!replies->front().starts_with('-')) return replies->front();
    if (watch.seconds() > RedisLoad::kPatienceSeconds) return Error{replies->front()};
  }
}

annulus::Result<std::string> DurableServer::telemetry() const {
  return await_telemetry(tools::telemetry_path("", "dev-" + std::to_string(port())), *process_);
}

annulus::Result<std::string> await_telemetry(const std::string& path, Child& process) {
  const Stopwatch watch;
  annulus::Result<std::string> text = Error{};
  while (!(text = tools::fetch_telemetry(path, "/json", std::chrono::seconds(10)))) {
    if (process.ended()) return Error{"the server has ended; its output: " + process.output()};
    if (watch.seconds() > RedisLoad::kPatienceSeconds) return text.error();
    std::this_thread::sleep_for(std::chrono::milliseconds(2));
  }
  return text;
}

std::string DurableServer::account() const {
  const auto text = telemetry();
  if (process_->ended() || !text) return process_->output();
  std::string told = process_->output();
  const auto snapshot = nlohmann::json::parse(*text);
  for (const nlohmann::json& group : snapshot["groups"]) {
    told += group["node"].get<std::string>() + " " + group["stage"].get<std::string>() + ":";
    for (const auto& each : group["values"].items()) {
      if (each.value() != 0) told += " " + each.key() + "=" + each.value().dump();
    }
    told += "\n";
  }
  return told;
}

annulus::Result<CounterValues> DurableServer::metrics() const {
  const auto text = telemetry();
  if (!text) return text.error();
  CounterValues values;
  if (Status added = values.add_snapshot(*text); !added) return added.error();
  return values;
}

annulus::Result<std::uint64_t> DurableServer::decided_instance() const {
  const auto values = metrics();
  if (!values) return values.error();
  return values->most("order", "decided_instance");
}

}  // namespace annulus::bench
