#include "perf/bench/durable_server.h"

#include <algorithm>
#include <nlohmann/json.hpp>
#include <thread>

#include "tools/telemetry.h"

namespace annulus::bench {

std::vector<std::string> DurableCluster::command() const {
  std::vector<std::string> words = {"annulus", "dev", "--durability", "disk"};
  words.insert(words.end(), {"--memory-mb", std::to_string(std::max(8'192u, state_mb * 3 / 2))});
  words.insert(words.end(), {"--log-mb", std::to_string(log_mb), "--recovery", recovery});
  if (replicas != 2) words.insert(words.end(), {"--replicas", std::to_string(replicas)});
  return words;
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
                     {"connections", std::to_string(RedisLoad::kConnections)},
                     {"batch", std::to_string(RedisLoad::kBatch)}}};
}

annulus::Result<double> DurableServer::start(std::vector<std::string> command, RedisLoad& load) {
  if (directory_.path().empty()) return Error{"cannot create a directory in $TMPDIR or /tmp"};
  command.insert(command.end(), {"--port", std::to_string(port_), "--dir", directory_.path()});
  if (process_ != nullptr) process_->end_at_once();
  const Stopwatch watch;
  process_ = std::make_unique<Child>(command);
  while (!load.connect(port_)) {
    const bool late = watch.seconds() > RedisLoad::kPatienceSeconds;
    if (process_->ended() || late) {
      // What was killed holds its files until the disk is done with them.
      if (late || process_->output().find("is in use by another process") == std::string::npos) {
        return Error{command[0] + " does not serve; its output: " + process_->output()};
      }
      process_ = std::make_unique<Child>(command);
    }
    std::this_thread::sleep_for(std::chrono::microseconds(500));
  }
  return watch.seconds();
}

annulus::Result<std::string> DurableServer::call(const std::vector<std::string>& command) const {
  auto link = tools::RedisLink::connect({dataplane::kLoopback, port_});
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
  const std::string path = tools::telemetry_path("", "dev-" + std::to_string(port_));
  const Stopwatch watch;
  annulus::Result<std::string> text = Error{};
  while (!(text = tools::fetch_telemetry(path, "/json", std::chrono::seconds(10)))) {
    if (process_->ended()) return Error{"the cluster has ended: " + process_->output()};
    if (watch.seconds() > RedisLoad::kPatienceSeconds) return text.error();
    std::this_thread::sleep_for(std::chrono::milliseconds(10));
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

annulus::Result<ClusterStanding> DurableServer::standing() const {
  const auto text = telemetry();
  if (!text) return text.error();
  const auto snapshot = nlohmann::json::parse(*text);
  ClusterStanding found;
  for (const nlohmann::json& group : snapshot["groups"]) {
    const auto of = [&](const char* name) { return group["values"].at(name).get<std::uint64_t>(); };
    if (group["stage"] == "order") {
      found.decided = std::max(found.decided, of("decided_instance"));
    } else if (group["stage"] == "coordinator") {
      found.held_back += of("log_paced") + of("refused");
      found.replicas_retired += of("replicas_retired");
    } else if (group["stage"] == "checkpoint") {
      found.held_least = std::min(found.held_least, of("held_instance"));
      found.held_most = std::max(found.held_most, of("held_instance"));
      found.checkpoints += of("done");
      found.checkpoints_under_way += of("begun") - of("done") - of("failed") - of("given_up");
    }
  }
  for (const nlohmann::json& gauge : snapshot["gauges"]) {
    if (gauge["name"] != "executed_instance") continue;
    found.executed = std::min(found.executed, gauge["value"].get<std::uint64_t>());
  }
  return found;
}

}  // namespace annulus::bench
