#include "perf/bench/cluster/redis_servers.h"

#include <filesystem>
#include <sstream>
#include <thread>

#include "tools/cli/demo/redis_link.h"
#include "tools/cli/process/stopwatch.h"

namespace annulus::bench {
namespace {

constexpr int kRedisPatienceSeconds = 120;

}  // namespace

annulus::Result<std::string> RedisServers::name_and_version(const std::string& program) {
  // The answer begins like "Redis server v=7.0.15 sha=".
  const auto output = Child({program, "--version"}).finish(kRedisPatienceSeconds);
  std::string name;
  std::string server;
  std::string version;
  if (output) std::istringstream(output.value()) >> name >> server >> version;
  if (version.starts_with("v=")) return name + " " + version.substr(2);
  return Error{"'" + program +
               "' is not a Redis or Valkey server; run apt-get install redis-server, or name one "
               "with --server"};
}

annulus::Result<std::unique_ptr<MeasuredSystem>> RedisServers::start(const std::string& program,
                                                                     std::uint32_t replicas,
                                                                     const std::string& directory,
                                                                     bool is_durable) {
  if (directory.empty()) return Error{"cannot create a directory for the servers; check $TMPDIR"};
  auto servers = std::make_unique<RedisServers>();
  for (std::uint32_t i = 0; i <= replicas; ++i) {
    const Status started =
        servers->start_server(program, directory + "/" + std::to_string(i), is_durable);
    if (!started) return started.error();
  }
  if (Status following = servers->wait_for_replicas(); !following) return following.error();
  return std::unique_ptr<MeasuredSystem>(std::move(servers));
}

Status RedisServers::start_server(const std::string& program, const std::string& directory,
                                  bool is_durable) {
  std::error_code ignored;  // The server then reports the missing directory.
  std::filesystem::create_directory(directory, ignored);
  ports_.emplace_back();
  std::vector<std::string> command = {program};
  const auto set = [&](const char* option, const std::string& value) {
    command.insert(command.end(), {option, value});
  };
  set("--port", std::to_string(ports_.back().first()));
  set("--bind", "127.0.0.1");
  set("--dir", directory);
  set("--save", "");
  set("--appendonly", is_durable ? "yes" : "no");
  set("--appendfsync", "always");
  set("--repl-diskless-sync-delay", "0");
  // With the default limit, a replica that falls behind is dropped and no longer costs anything.
  command.insert(command.end(), {"--client-output-buffer-limit", "replica", "0", "0", "0"});
  if (!servers_.empty()) {
    command.insert(command.end(),
                   {"--replicaof", "127.0.0.1", std::to_string(ports_.front().first())});
  }
  servers_.push_back(std::make_unique<Child>(std::move(command)));
  return servers_.back()->await("Ready to accept connections", kRedisPatienceSeconds);
}

annulus::Result<std::vector<std::string>> RedisServers::call_primary(
    const std::vector<std::vector<std::string>>& commands) const {
  auto link = tools::RedisLink::connect({dataplane::kLoopback, ports_.front().first()});
  if (!link) return link.error();
  link->set_patience(2 * kRedisPatienceSeconds);
  return link->call(commands);
}

Status RedisServers::wait_for_replicas() const {
  const std::string replicas = std::to_string(servers_.size() - 1);
  // WAIT covers only what was written up to the last write of its own connection.
  const auto replies = call_primary(
      {{"SET", "marker", "1"}, {"WAIT", replicas, std::to_string(1'000 * kRedisPatienceSeconds)}});
  if (!replies) return replies.error();
  if (replies->back() == ":" + replicas) return {};
  return Error{"the replicas do not follow their primary; WAIT was answered " + replies->back()};
}

std::vector<pid_t> RedisServers::pids() const {
  std::vector<pid_t> pids;
  for (const auto& server : servers_) pids.push_back(server->pid());
  return pids;
}

Status RedisServers::settle() const {
  if (Status following = wait_for_replicas(); !following) return following;
  for (const tools::ReservedPorts& port : ports_) {
    auto link = tools::RedisLink::connect({dataplane::kLoopback, port.first()});
    if (!link) return link.error();
    link->set_patience(kRedisPatienceSeconds);
    for (const tools::Stopwatch watch;;
         std::this_thread::sleep_for(std::chrono::milliseconds(10))) {
      const auto info = link->call({{"INFO", "persistence"}});
      if (!info) return info.error();
      const auto has = [&](const char* line) {
        return info->front().find(line) != std::string::npos;
      };
      if (has("aof_rewrite_in_progress:0") && has("aof_rewrite_scheduled:0")) break;
      if (watch.seconds() > kRedisPatienceSeconds)
        return Error{"a server does not finish rewriting its append-only file; check the disk"};
    }
  }
  return {};
}

Status RedisServers::verify(const ReadBack& read_back) const {
  if (Status following = wait_for_replicas(); !following) return following;
  for (const tools::ReservedPorts& port : ports_) {
    if (Status read = read_back(port.first()); !read) return read;
  }
  return {};
}

}  // namespace annulus::bench
