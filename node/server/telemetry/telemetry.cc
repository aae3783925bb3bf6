#include "node/server/telemetry/telemetry.h"

#include <fcntl.h>
#include <poll.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdlib>
#include <cstring>
#include <filesystem>
#include <nlohmann/json.hpp>
#include "node/server/process/sockets.h"

namespace annulus::tools {
namespace {

using dataplane::Histogram;
using dataplane::Registry;
using Json = nlohmann::json;

/// A unix socket drops its oldest connection if more than this many have not sent their requests.
constexpr std::size_t kIncompleteRequestsMax = 16;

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

HttpResponse readiness(const Registry& registry) {
  bool has_proxy = false;
  std::string faults;
  for (const Registry::Gauge& gauge : registry.gauges()) {
    if (gauge.stage == "cluster" && gauge.name == kFailedGauge) {
      faults += gauge.node +
                " has ended; the log of its process says why. Restart that process once the node "
                "is repaired or removed\n";
    }
    if (gauge.stage != "proxy" || gauge.name != "ready") continue;
    has_proxy = true;
    if (gauge.read() == 0) faults += gauge.node + " is not ready; its answer to PING says why\n";
  }
  if (!has_proxy) faults += "no proxy runs in this process\n";
  if (faults.empty()) return {"ready\n"};
  return {.body = faults, .status = 503};
}

/// The metrics port has no password, so this function is given only what anybody may read.
/// It cannot reach the handlers of the telemetry sockets, which change the membership, pause a
/// worker or send packets.
HttpResponse answer_metrics_request(const std::string& path, const std::string& query,
                                    const Registry& registry, const std::string& process,
                                    const TelemetryServer::Publications& published) {
  if (const auto found = published.find(path); found != published.end()) {
    return {found->second.answer(query), found->second.content_type};
  }
  if (path == "/metrics") return {prometheus_text(registry), kPrometheusContentType};
  if (path == "/json") return {snapshot_json(registry, process), "application/json"};
  if (path == "/ready") return readiness(registry);
  return {.body =
              "This port is read-only. It serves / (status), /metrics (Prometheus), /json and "
              "/ready.\n",
          .status = 404};
}

/// Returns the timeout for poll(2).
int milliseconds_until(std::chrono::steady_clock::time_point time) {
  if (time == std::chrono::steady_clock::time_point::max()) return -1;
  const auto left =
      std::chrono::ceil<std::chrono::milliseconds>(time - std::chrono::steady_clock::now());
  return static_cast<int>(std::max<std::int64_t>(left.count(), 0));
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
  if (server->metrics().port == 0) return server;
  auto http = HttpServer::start([&registry, process, &published = server->published_](
                                    const std::string& path, const std::string& query) {
    return answer_metrics_request(path, query, registry, process, published);
  });
  if (!http) return http.error();
  server->http_ = std::move(http).value();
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
  using Clock = std::chrono::steady_clock;
  const Clock::time_point end = timeout_ms < 0
                                    ? Clock::time_point::max()
                                    : Clock::now() + std::chrono::milliseconds(timeout_ms);
  bool handed_over = false;
  do {
    metrics_ports_.refresh();
    const std::vector<int> listeners = metrics_ports_.listeners();
    Clock::time_point wake_at = http_ != nullptr ? std::min(end, http_->deadline()) : end;
    std::vector<pollfd> waiting = {{stop_descriptor, POLLIN, 0}};
    const auto watch = [&](int descriptor) { waiting.push_back({descriptor, POLLIN, 0}); };
    const auto is_readable = [&](int descriptor) {
      return std::ranges::find(waiting, descriptor, &pollfd::fd)->revents != 0;
    };
    for (const auto& [node, socket] : sockets_) {
      watch(socket.listener.get());
      for (const SocketRequest& request : socket.requests) {
        watch(request.descriptor());
        wake_at = std::min(wake_at, request.deadline());
      }
    }
    for (const int listener : listeners) watch(listener);
    if (http_ != nullptr) watch(http_->descriptor());
    poll(waiting.data(), waiting.size(), milliseconds_until(wake_at));
    if ((waiting[0].revents & POLLIN) != 0) return true;
    for (const int listener : listeners) {
      if (is_readable(listener)) http_->accept_from(listener);
    }
    if (http_ != nullptr &&
        (is_readable(http_->descriptor()) || Clock::now() >= http_->deadline())) {
      http_->poll();
    }
    for (auto& [node, socket] : sockets_) {
      handed_over |= serve_socket(node, socket, is_readable(socket.listener.get()));
    }
  } while (!handed_over && Clock::now() < end);
  return false;
}

bool TelemetryServer::serve_socket(const std::string& node, Socket& socket, bool can_accept) {
  if (can_accept) {
    const int client =
        accept4(socket.listener.get(), nullptr, nullptr, SOCK_CLOEXEC | SOCK_NONBLOCK);
    if (client >= 0) socket.requests.emplace_back(dataplane::Descriptor(client));
  }
  bool handed_over = false;
  socket.requests.remove_if([&](SocketRequest& request) {
    if (!request.receive()) return false;
    handed_over |= answer(node, socket.answers, request);
    return true;
  });
  if (socket.requests.size() > kIncompleteRequestsMax) socket.requests.pop_front();
  return handed_over;
}

bool TelemetryServer::answer(const std::string& node, const Answers& answers,
                             SocketRequest& request) {
  const std::string path = request.path();
  TelemetryReply reply = request.take_reply();
  if (const auto later = later_answers_.find(path); later != later_answers_.end()) {
    later->second(request.query(), std::move(reply));
    return true;
  }
  if (const auto found = published_.find(path); found != published_.end()) {
    reply.send(found->second.answer(request.query()), found->second.content_type);
  } else if (path == "/json") {
    std::set<std::string> others = nodes_;
    others.erase(node);
    reply.send(snapshot_json(registry_, node, others));
  } else if (path == "/metrics") {
    reply.send(prometheus_text(registry_), kPrometheusContentType);
  } else if (const auto own = answers.find(path); own != answers.end()) {
    reply.send(own->second(request.query()));
  } else {
    std::string paths = "/json /metrics";
    for (const auto& each : answers) paths += " " + each.first;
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
