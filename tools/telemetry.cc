#include "tools/telemetry.h"

#include <arpa/inet.h>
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
#include <map>
#include <nlohmann/json.hpp>

namespace annulus::tools {
namespace {

using dataplane::Histogram;
using dataplane::Registry;
using Json = nlohmann::json;

constexpr const char* kRuntimeRemedy =
    "name a directory that this user may write to: 'runtime' in [process], --runtime of `annulus "
    "dev`";
constexpr int kPatienceMs = 200;
constexpr std::size_t kRequestBytesMax = 4'096;
/// Nodes of one machine share a configuration file, and so the first port.
constexpr std::uint16_t kMetricsPorts = 16;

void limit_waiting(int descriptor) {
  const timeval patience{0, kPatienceMs * 1'000};
  setsockopt(descriptor, SOL_SOCKET, SO_RCVTIMEO, &patience, sizeof patience);
  setsockopt(descriptor, SOL_SOCKET, SO_SNDTIMEO, &patience, sizeof patience);
}

bool send_all(int descriptor, const std::string& text) {
  std::size_t sent = 0;
  while (sent < text.size()) {
    const ssize_t n = send(descriptor, text.data() + sent, text.size() - sent, MSG_NOSIGNAL);
    if (n <= 0) return false;
    sent += static_cast<std::size_t>(n);
  }
  return true;
}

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

/// Of "GET PATH?QUERY HTTP/1.0".
std::string path_of(const std::string& request) {
  if (request.rfind("GET ", 0) != 0) return "";
  return request.substr(4, request.find_first_of(" ?", 4) - 4);
}
std::string query_of(const std::string& request) {
  const std::size_t end = request.find_first_of(" \r\n", 4);
  const std::size_t mark = request.find('?');
  return mark < end ? request.substr(mark + 1, end - mark - 1) : "";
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

void TelemetryReply::send(const std::string& body, const std::string& type,
                          const std::string& status) {
  const dataplane::Descriptor client = std::move(client_);
  send_all(client.get(), "HTTP/1.0 " + status + "\r\nContent-Type: " + type +
                             "\r\nContent-Length: " + std::to_string(body.size()) +
                             "\r\nConnection: close\r\n\r\n" + body);
}

Result<std::unique_ptr<TelemetryServer>> TelemetryServer::open(const Registry& registry,
                                                               const std::string& process,
                                                               const std::string& directory,
                                                               const dataplane::Endpoint& metrics) {
  std::unique_ptr<TelemetryServer> server(new TelemetryServer(registry, process, directory));
  if (metrics.port != 0) {
    if (Status status = server->listen_tcp(metrics); !status) return status.error();
  }
  return server;
}

Result<std::unique_ptr<TelemetryServer>> TelemetryServer::start(const Registry& registry,
                                                                const std::string& process,
                                                                const std::string& directory,
                                                                const dataplane::Endpoint& metrics,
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
  const auto* generic = reinterpret_cast<const sockaddr*>(&address.value());
  const int probe = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
  const bool served = connect(probe, generic, sizeof(sockaddr_un)) == 0 || errno == EAGAIN;
  close(probe);
  return served;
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
  const auto* generic = reinterpret_cast<const sockaddr*>(&address.value());
  if (telemetry_served(path)) {
    return Error{path +
                 ": a process of this name is already running; stop it first, or give "
                 "this cluster its own 'runtime' directory in [process]"};
  }
  unlink(path.c_str());
  dataplane::Descriptor listener(socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0));
  if (bind(listener.get(), generic, sizeof(sockaddr_un)) != 0 || listen(listener.get(), 16) != 0) {
    return Error{path + ": cannot listen (" + std::strerror(errno) + "); " + kRuntimeRemedy};
  }
  chmod(path.c_str(), 0600);
  sockets_.emplace(node, Socket{std::move(listener), std::move(answers)});
  nodes_.insert(node);
  return {};
}

void TelemetryServer::remove_socket(const std::string& node) {
  if (!sockets_.contains(node)) return;
  unlink(telemetry_path(directory_, node).c_str());
  sockets_.erase(node);
}

Status TelemetryServer::listen_tcp(const dataplane::Endpoint& metrics) {
  const int listener = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
  tcp_listener_ = dataplane::Descriptor(listener);
  const int on = 1;
  setsockopt(listener, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on);
  sockaddr_in address{};
  address.sin_family = AF_INET;
  address.sin_addr.s_addr = htonl(metrics.address);
  metrics_ = metrics;
  const auto listens = [&] {
    address.sin_port = htons(metrics_.port);
    return bind(listener, reinterpret_cast<const sockaddr*>(&address), sizeof address) == 0 &&
           listen(listener, 16) == 0;
  };
  bool served = listens();
  while (!served && errno == EADDRINUSE && metrics_.port < metrics.port + kMetricsPorts - 1) {
    ++metrics_.port;
    served = listens();
  }
  if (!served) {
    return Error{"metrics address " + dataplane::to_string(metrics) + ": cannot listen (" +
                 std::strerror(errno) + "), nor at the next " + std::to_string(kMetricsPorts - 1) +
                 " ports; choose a free port and an address of this machine for 'metrics' in "
                 "[process]"};
  }
  return {};
}

bool TelemetryServer::serve(int stop_descriptor, int timeout_ms) {
  timespec begun{};
  clock_gettime(CLOCK_MONOTONIC, &begun);
  while (true) {
    int left = timeout_ms;
    if (timeout_ms >= 0) {
      timespec now{};
      clock_gettime(CLOCK_MONOTONIC, &now);
      const Nanos gone = (now.tv_sec - begun.tv_sec) * kSecond + (now.tv_nsec - begun.tv_nsec);
      left = static_cast<int>(timeout_ms - gone / kMillisecond);
      if (left < 0) return false;
    }
    std::vector<pollfd> waiting = {{stop_descriptor, POLLIN, 0}, {tcp_listener_.get(), POLLIN, 0}};
    std::vector<std::string> nodes(waiting.size());
    for (const auto& [node, each] : sockets_) {
      waiting.push_back({each.listener.get(), POLLIN, 0});
      nodes.push_back(node);
    }
    if (poll(waiting.data(), waiting.size(), left) == 0) return false;
    if ((waiting[0].revents & POLLIN) != 0) return true;
    bool handed_over = false;
    for (std::size_t i = 1; i < waiting.size(); ++i) {
      if ((waiting[i].revents & POLLIN) != 0) handed_over |= answer_one(waiting[i].fd, nodes[i]);
    }
    if (handed_over) return false;
  }
}

/// Over TCP, the first node answers that knows the path.
const TelemetryServer::Answer* TelemetryServer::find_answer(const std::string& node,
                                                            const std::string& path) const {
  for (const auto& [name, each] : sockets_) {
    const auto found = each.answers.find(path);
    if ((node.empty() || node == name) && found != each.answers.end()) return &found->second;
  }
  return nullptr;
}

bool TelemetryServer::answer_one(int listener, const std::string& node) {
  const int client = accept4(listener, nullptr, nullptr, SOCK_CLOEXEC);
  if (client < 0) return false;
  TelemetryReply reply{dataplane::Descriptor(client)};
  limit_waiting(client);
  std::string request;
  char part[1'024];
  while (request.find("\r\n\r\n") == std::string::npos && request.size() < kRequestBytesMax) {
    const ssize_t n = recv(client, part, sizeof part, 0);
    if (n <= 0) break;
    request.append(part, static_cast<std::size_t>(n));
  }
  const auto later = later_answers_.find(path_of(request));
  if (!node.empty() && later != later_answers_.end()) {
    later->second(query_of(request), std::move(reply));
    return true;
  }
  if (request.starts_with("GET /json ") && node.empty()) {
    reply.send(snapshot_json(registry_, process_));
  } else if (request.starts_with("GET /json ")) {
    std::set<std::string> others = nodes_;
    others.erase(node);
    reply.send(snapshot_json(registry_, node, others));
  } else if (request.starts_with("GET /metrics ")) {
    reply.send(prometheus_text(registry_), "text/plain; version=0.0.4");
  } else if (const Answer* const answer = find_answer(node, path_of(request))) {
    reply.send((*answer)(query_of(request)));
  } else {
    reply.send(
        "ask for /metrics (Prometheus) or /json, a replica for /state?at=0, an acceptor for "
        "/members\n",
        "text/plain", "404 Not Found");
  }
  return false;
}

Result<std::string> fetch_telemetry(const std::string& socket_path, const std::string& what,
                                    std::chrono::milliseconds patience) {
  const Result<sockaddr_un> address = unix_address(socket_path);
  if (!address) return address.error();
  const int server = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
  const timeval limit{patience.count() / 1'000, patience.count() % 1'000 * 1'000};
  setsockopt(server, SOL_SOCKET, SO_RCVTIMEO, &limit, sizeof limit);
  setsockopt(server, SOL_SOCKET, SO_SNDTIMEO, &limit, sizeof limit);
  std::string reply;
  errno = 0;
  const bool asked = connect(server, reinterpret_cast<const sockaddr*>(&address.value()),
                             sizeof(sockaddr_un)) == 0 &&
                     send_all(server, "GET " + what + " HTTP/1.0\r\n\r\n");
  char part[16'384];
  for (ssize_t n = 0; asked && (n = recv(server, part, sizeof part, 0)) > 0;) {
    reply.append(part, static_cast<std::size_t>(n));
  }
  const bool late = errno == EAGAIN;  // of a socket with a time limit
  close(server);
  if (late) {
    return Error{socket_path + ": its process has not answered within " +
                 std::to_string(patience.count()) +
                 " ms; it is stopped, or gets no processor: ask again"};
  }
  const std::size_t body = reply.find("\r\n\r\n");
  if (reply.rfind("HTTP/1.0 200", 0) != 0 || body == std::string::npos) {
    return Error{socket_path +
                 ": no process answers there; it has stopped, or is another "
                 "program's socket"};
  }
  return reply.substr(body + 4);
}

}  // namespace annulus::tools
