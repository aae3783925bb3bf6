#include "tools/cli/telemetry/telemetry.h"

#include <fcntl.h>
#include <poll.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#include <cerrno>
#include <cstdlib>
#include <cstring>
#include <filesystem>
#include <nlohmann/json.hpp>
#include "tools/cli/process/sockets.h"

namespace annulus::tools {
namespace {

using dataplane::Histogram;
using dataplane::Registry;
using Json = nlohmann::json;

constexpr const char* kRuntimeRemedy =
    "set 'runtime' in [process], or --runtime of `annulus dev`, to a directory that this user can "
    "write to";

Result<sockaddr_un> unix_address(const std::string& path) {
  sockaddr_un address{};
  address.sun_family = AF_UNIX;
  if (path.size() >= sizeof address.sun_path) {
    return Error{path + ": too long for a unix socket (" +
                 std::to_string(sizeof address.sun_path - 1) +
                 " bytes at most); choose a shorter 'runtime' directory"};
  }
  std::memcpy(address.sun_path, path.c_str(), path.size() + 1);
  return address;
}

void answer_readiness(const Registry& registry, TelemetryReply& reply) {
  bool has_proxy = false;
  std::string faults;
  for (const Registry::Gauge& gauge : registry.gauges()) {
    if (gauge.stage != "proxy" || gauge.name != "ready") continue;
    has_proxy = true;
    if (gauge.read() == 0) faults += gauge.node + " is not ready; its answer to PING says why\n";
  }
  if (!has_proxy) faults = "no proxy runs in this process\n";
  if (faults.empty()) return reply.send("ready\n", "text/plain");
  reply.send(faults, "text/plain", "503 Service Unavailable");
}

bool answer_published(const TelemetryServer::Publications& published, HttpRequest& request) {
  const auto found = published.find(request.path);
  if (found == published.end()) return false;
  request.reply.send(found->second.answer(request.query), found->second.content_type);
  return true;
}

/// The metrics port has no password, so this function is given only what anybody may read.
/// It cannot reach the handlers of the telemetry sockets, which change the membership, pause a
/// worker or send packets.
void answer_metrics_request(int listener, const Registry& registry, const std::string& process,
                            const TelemetryServer::Publications& published) {
  std::optional<HttpRequest> request = accept_request(listener);
  if (!request || answer_published(published, *request)) return;
  if (request->path == "/metrics") {
    request->reply.send(prometheus_text(registry), kPrometheusContentType);
  } else if (request->path == "/json") {
    request->reply.send(snapshot_json(registry, process));
  } else if (request->path == "/ready") {
    answer_readiness(registry, request->reply);
  } else {
    request->reply.send(
        "This port is read-only. It serves / (status), /metrics (Prometheus), /json and /ready.\n",
        "text/plain", "404 Not Found");
  }
}

Json histogram_json(const Registry::NamedHistogram& named) {
  const Histogram::Snapshot snapshot = named.histogram->snapshot();
  Json buckets = Json::array();
  for (std::size_t i = 0; i < snapshot.buckets.size(); ++i) {
    if (snapshot.buckets[i] != 0) buckets.push_back({i, snapshot.buckets[i]});
  }
  return {
      {"node", named.node},       {"name", named.name},         {"count", snapshot.count},
      {"max", snapshot.max},      {"p50", snapshot.at(0.5)},    {"p90", snapshot.at(0.9)},
      {"p99", snapshot.at(0.99)}, {"p999", snapshot.at(0.999)}, {"buckets", std::move(buckets)}};
}

}  // namespace

std::string snapshot_json(const Registry& registry, const std::string& process,
                          const std::set<std::string>& hidden) {
  timespec now{};
  clock_gettime(CLOCK_MONOTONIC, &now);
  Json json = {{"process", process},
               {"pid", getpid()},
               {"time_ns", now.tv_sec * kSecond + now.tv_nsec},
               {"cycles_per_second", dataplane::TscClock::cycles_per_nano() * 1e9},
               {"groups", Json::array()},
               {"gauges", Json::array()},
               {"histograms", Json::array()}};
  for (const Registry::Group& group : registry.groups()) {
    if (hidden.contains(node_of_label(group.node))) continue;
    Json values = Json::object();
    for (std::size_t i = 0; i < group.values.size(); ++i) {
      values[group.names[i]] = group.values[i].get();
    }
    json["groups"].push_back(
        {{"node", group.node}, {"stage", group.stage}, {"values", std::move(values)}});
  }
  for (const Registry::Gauge& gauge : registry.gauges()) {
    if (hidden.contains(node_of_label(gauge.node))) continue;
    json["gauges"].push_back({{"node", gauge.node},
                              {"stage", gauge.stage},
                              {"name", gauge.name},
                              {"value", gauge.read()}});
  }
  for (const Registry::NamedHistogram& named : registry.histograms()) {
    if (hidden.contains(node_of_label(named.node))) continue;
    json["histograms"].push_back(histogram_json(named));
  }
  return json.dump();
}

std::uint64_t counter_sum(const Registry& registry, std::string_view node, std::string_view stage,
                          std::string_view name) {
  std::uint64_t sum = 0;
  for (const Registry::Group& group : registry.groups()) {
    if (group.node != node || group.stage != stage) continue;
    for (std::size_t i = 0; i < group.names.size(); ++i) {
      if (name == group.names[i]) sum += group.values[i].get();
    }
  }
  return sum;
}

std::string default_runtime_directory() {
  if (const char* service = std::getenv("RUNTIME_DIRECTORY")) return service;
  // Tools reach a DPDK cluster only through the sockets of the service that has the port.
  if (geteuid() == 0 && access("/run/annulus", W_OK) == 0) return "/run/annulus";
  const char* runtime = std::getenv("XDG_RUNTIME_DIR");
  // After `su` it may still be that of the user before.
  struct stat about {};
  if (runtime != nullptr && stat(runtime, &about) == 0 && about.st_uid == geteuid()) {
    return std::string(runtime) + "/annulus";
  }
  return "/tmp/annulus-" + std::to_string(geteuid());
}

std::string telemetry_path(const std::string& directory, const std::string& process) {
  return (directory.empty() ? default_runtime_directory() : directory) + "/" + process + ".sock";
}

Result<std::unique_ptr<TelemetryServer>> TelemetryServer::open(const Registry& registry,
                                                               const std::string& process,
                                                               const std::string& directory,
                                                               const MetricsAddress& metrics) {
  std::unique_ptr<TelemetryServer> server(new TelemetryServer(registry, process, directory));
  if (Status opened = server->metrics_ports_.open(metrics); !opened) return opened.error();
  return server;
}

Result<std::unique_ptr<TelemetryServer>> TelemetryServer::start(const Registry& registry,
                                                                const std::string& process,
                                                                const std::string& directory,
                                                                const MetricsAddress& metrics,
                                                                Answers answers) {
  auto server = open(registry, process, directory, metrics);
  if (!server) return server;
  if (Status added = server.value()->add_socket(process, std::move(answers)); !added)
    return added.error();
  return server;
}

TelemetryServer::~TelemetryServer() {
  for (const auto& each : sockets_) unlink(telemetry_path(directory_, each.first).c_str());
}

/// Without waiting: the queue of a process that stands still may be full.
bool telemetry_served(const std::string& path) {
  const Result<sockaddr_un> address = unix_address(path);
  if (!address) return false;
  const dataplane::Descriptor probe(socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0));
  return connect_to(probe, *address) || errno == EAGAIN;
}

Status TelemetryServer::add_socket(const std::string& node, Answers answers) {
  const std::string path = telemetry_path(directory_, node);
  std::error_code failure;
  const std::filesystem::path parent = std::filesystem::path(path).parent_path();
  std::filesystem::create_directories(parent, failure);
  if (failure) {
    return Error{parent.string() + ": cannot be created (" + failure.message() + "); " +
                 kRuntimeRemedy};
  }
  const Result<sockaddr_un> address = unix_address(path);
  if (!address) return address.error();
  if (telemetry_served(path)) {
    return Error{path +
                 ": a process of this name is already running; stop it first, or give "
                 "this cluster its own 'runtime' directory in [process]"};
  }
  unlink(path.c_str());
  dataplane::Descriptor listener(socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0));
  if (!bind_to(listener, *address) || chmod(path.c_str(), 0600) != 0 ||
      listen(listener.get(), 16) != 0) {
    return Error{path + ": cannot listen (" + std::strerror(errno) + "); " + kRuntimeRemedy};
  }
  sockets_.emplace(node, Socket{std::move(listener), std::move(answers)});
  nodes_.insert(node);
  return {};
}

void TelemetryServer::remove_socket(const std::string& node) {
  if (!sockets_.contains(node)) return;
  unlink(telemetry_path(directory_, node).c_str());
  sockets_.erase(node);
}

bool TelemetryServer::serve(int stop_descriptor, int timeout_ms) {
  const auto begun = std::chrono::steady_clock::now();
  while (true) {
    int left = timeout_ms;
    if (timeout_ms >= 0) {
      left -= static_cast<int>((std::chrono::steady_clock::now() - begun) /
                               std::chrono::milliseconds(1));
      if (left < 0) return false;
    }
    metrics_ports_.refresh();
    std::vector<pollfd> waiting = {{stop_descriptor, POLLIN, 0}};
    for (const auto& each : sockets_) waiting.push_back({each.second.listener.get(), POLLIN, 0});
    for (const int listener : metrics_ports_.listeners()) waiting.push_back({listener, POLLIN, 0});
    if (poll(waiting.data(), waiting.size(), left) == 0) return false;
    if ((waiting[0].revents & POLLIN) != 0) return true;
    bool handed_over = false;
    auto polled = waiting.begin() + 1;
    for (const auto& [node, socket] : sockets_) {
      if (((polled++)->revents & POLLIN) != 0) handed_over |= answer_one(node, socket);
    }
    for (; polled != waiting.end(); ++polled) {
      if ((polled->revents & POLLIN) == 0) continue;
      answer_metrics_request(polled->fd, registry_, process_, published_);
    }
    if (handed_over) return false;
  }
}

bool TelemetryServer::answer_one(const std::string& node, const Socket& socket) {
  std::optional<HttpRequest> request = accept_request(socket.listener.get());
  if (!request || answer_published(published_, *request)) return false;
  TelemetryReply& reply = request->reply;
  if (const auto later = later_answers_.find(request->path); later != later_answers_.end()) {
    later->second(request->query, std::move(reply));
    return true;
  }
  if (request->path == "/json") {
    std::set<std::string> others = nodes_;
    others.erase(node);
    reply.send(snapshot_json(registry_, node, others));
  } else if (request->path == "/metrics") {
    reply.send(prometheus_text(registry_), kPrometheusContentType);
  } else if (const auto own = socket.answers.find(request->path); own != socket.answers.end()) {
    reply.send(own->second(request->query));
  } else {
    std::string paths = "/json /metrics";
    for (const auto& each : socket.answers) paths += " " + each.first;
    reply.send("This socket serves: " + paths + "\n", "text/plain", "404 Not Found");
  }
  return false;
}

namespace {

/// `is_late` says that a call on the socket has reached its time limit.
Error no_answer(const std::string& socket_path, std::chrono::milliseconds patience, bool is_late) {
  if (is_late) {
    return Error{socket_path + ": its process has not answered within " +
                 std::to_string(patience.count()) +
                 " ms; it is suspended or gets no CPU time; try again"};
  }
  return Error{socket_path +
               ": no process answers there; it has stopped, or is another "
               "program's socket"};
}

}  // namespace

Result<dataplane::Descriptor> request_telemetry(const std::string& socket_path,
                                                const std::string& what,
                                                std::chrono::milliseconds patience) {
  const Result<sockaddr_un> address = unix_address(socket_path);
  if (!address) return address.error();
  dataplane::Descriptor server(socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0));
  set_timeouts(server.get(), patience);
  errno = 0;
  const bool asked =
      connect_to(server, *address) && send_all(server.get(), "GET " + what + " HTTP/1.0\r\n\r\n");
  if (!asked) return no_answer(socket_path, patience, errno == EAGAIN);
  return server;
}

Result<std::string> fetch_telemetry(const std::string& socket_path, const std::string& what,
                                    std::chrono::milliseconds patience) {
  const auto server = request_telemetry(socket_path, what, patience);
  if (!server) return server.error();
  errno = 0;
  const std::string reply = receive_all(server->get());
  const bool late = errno == EAGAIN;
  const std::size_t body = reply.find("\r\n\r\n");
  if (late || reply.rfind("HTTP/1.0 200", 0) != 0 || body == std::string::npos) {
    return no_answer(socket_path, patience, late);
  }
  return reply.substr(body + 4);
}

}  // namespace annulus::tools
