#include "perf/bench/workloads/workload_client.h"

#include <sys/epoll.h>
#include <sys/socket.h>

#include <algorithm>
#include <cctype>

#include "services/redis/resp_reader.h"
#include "tools/cli/process/stopwatch.h"

namespace annulus::bench {
namespace {

constexpr int kReplyTimeoutSeconds = 60;

Error no_reply() {
  return Error{"a server closed a connection, or did not answer for " +
               std::to_string(kReplyTimeoutSeconds) + " s"};
}

Error wrong_reply(const SentCommand& command, std::string_view reply) {
  std::string text(reply.substr(0, 100));
  for (char& byte : text) byte = std::isprint(static_cast<unsigned char>(byte)) ? byte : '.';
  return Error{std::string(command.is_write ? "a write" : "a read") + " of key " +
               std::to_string(command.key) + " got the wrong reply '" + text +
               "', so these figures are void"};
}

/// The length of the first reply, or 0 if it is incomplete. No workload receives arrays.
std::size_t first_reply_bytes(std::string_view input) {
  std::string_view rest = input;
  statemachine::kv::redis::take_resp_item(rest);
  return input.size() - rest.size();
}

annulus::Result<tools::RedisLink> open_link(std::uint16_t port) {
  auto link = tools::RedisLink::connect({dataplane::kLoopback, port});
  if (link) link->set_patience(kReplyTimeoutSeconds);
  return link;
}

annulus::Result<std::string> call_server(std::uint16_t port,
                                         const std::vector<std::string>& command) {
  auto link = open_link(port);
  if (!link) return link.error();
  const auto replies = link->call({command});
  if (!replies) return no_reply();
  if (replies->front().starts_with('-')) return Error{command[0] + " failed: " + replies->front()};
  return replies->front();
}

Status set_keyspace_events(std::uint16_t port, const std::string& events) {
  const auto set = call_server(port, {"CONFIG", "SET", "notify-keyspace-events", events});
  return set ? Status{} : set.error();
}

}  // namespace

annulus::Result<WorkloadClient> WorkloadClient::prepare(const ClientWorkload& workload,
                                                        std::uint32_t keys,
                                                        const std::vector<std::uint16_t>& ports) {
  if (const auto flushed = call_server(ports.front(), {"FLUSHALL", "SYNC"}); !flushed)
    return flushed.error();
  if (Status set = set_keyspace_events(ports.front(), workload.keyspace_events); !set)
    return set.error();
  const std::string script = script_of(workload.family);
  std::string sha;
  if (!script.empty()) {
    const auto loaded = call_server(ports.front(), {"SCRIPT", "LOAD", script});
    if (!loaded) return loaded.error();
    sha = loaded->substr(loaded->find('\n') + 1);
  }
  WorkloadClient client(workload, CheckedCommands(workload, keys, sha), ports);
  // Creating its keys is a part of a script's work.
  if (Status filled = script.empty() ? client.write_all() : Status{}; !filled)
    return filled.error();
  return client;
}

Status WorkloadClient::disable_events() const { return set_keyspace_events(ports_.front(), ""); }

annulus::Result<WorkloadClient::Connection> WorkloadClient::connect(std::uint16_t port,
                                                                    std::uint32_t pipeline) const {
  constexpr std::size_t kReplyFramingBytes = 16;
  constexpr std::size_t kErrorBytes = 1'024;
  auto link = open_link(port);
  if (!link) return link.error();
  const std::size_t bytes = pipeline * (workload_.value_bytes + kReplyFramingBytes) + kErrorBytes;
  return Connection{.link = std::move(link).value(), .input = std::vector<char>(bytes)};
}

annulus::Result<std::vector<WorkloadClient::Connection>> WorkloadClient::connect_all(
    std::uint32_t count) const {
  std::vector<Connection> connections;
  for (std::uint32_t i = 0; i < count; ++i) {
    auto connection = connect(ports_[i % ports_.size()], workload_.pipeline);
    if (!connection) return connection.error();
    if (!connection->link.send("PING\r\n")) return no_reply();
    connections.push_back(std::move(connection).value());
  }
  // The servers must have accepted the connections before the clock starts.
  for (Connection& connection : connections) {
    if (!connection.link.receive()) return no_reply();
  }
  return connections;
}

Status WorkloadClient::sweep(std::uint16_t port, bool writes) {
  const std::uint32_t pipeline = 1 + 200'000 / workload_.value_bytes;
  auto connection = connect(port, pipeline);
  if (!connection) return connection.error();
  for (std::uint32_t key = 0; key < commands_.keys();) {
    request_.clear();
    for (; key < commands_.keys() && connection->pipeline.size() < pipeline; ++key) {
      connection->pipeline.push_back(writes ? commands_.append_write(key, request_)
                                            : commands_.append_read(key, request_));
    }
    if (!connection->link.send(request_)) return no_reply();
    while (!connection->pipeline.empty()) {
      if (Status received = receive(*connection); !received) return received;
    }
  }
  return {};
}

annulus::Result<WorkloadRun> WorkloadClient::run(double seconds,
                                                 const tools::StopSignals& signals) {
  const std::uint32_t count = workload_.connections + workload_.background_writers;
  const dataplane::Descriptor epoll(epoll_create1(EPOLL_CLOEXEC));
  const auto watch = [&](int descriptor, std::uint32_t number) {
    epoll_event event{.events = EPOLLIN, .data = {.u32 = number}};
    CHECK(epoll_ctl(epoll.get(), EPOLL_CTL_ADD, descriptor, &event) == 0);
  };
  watch(signals.descriptor(), count);
  auto connected = connect_all(count);
  if (!connected) return connected.error();
  std::vector<Connection>& connections = *connected;
  for (std::uint32_t i = 0; i < count; ++i) watch(connections[i].link.descriptor(), i);
  WorkloadRun result;
  dataplane::Histogram round_trips_ns;
  std::vector<epoll_event> events(count);
  const tools::Stopwatch clock;
  for (std::uint32_t i = 0; i < count; ++i) {
    if (Status sent = send_next(connections[i], i, clock.seconds()); !sent) return sent.error();
  }
  for (std::uint32_t active = count; active != 0;) {
    const int ready = epoll_wait(epoll.get(), events.data(), static_cast<int>(count),
                                 1'000 * kReplyTimeoutSeconds);
    if (ready == 0) return no_reply();
    for (int i = 0; i < ready; ++i) {
      const std::uint32_t number = events[i].data.u32;
      if (number == count) return Error{"interrupted"};
      Connection& connection = connections[number];
      if (Status received = receive(connection); !received) return received.error();
      if (!connection.pipeline.empty()) continue;
      const double now_s = clock.seconds();
      if (number < workload_.connections) {
        round_trips_ns.record(static_cast<std::uint64_t>(1e9 * (now_s - connection.sent_at_s)));
        result.commands += workload_.pipeline;
        result.per_second = static_cast<double>(result.commands) / now_s;
      } else {
        result.background_writes += workload_.pipeline;
      }
      if (now_s >= seconds) {
        --active;
      } else if (Status sent = send_next(connection, number, now_s); !sent) {
        return sent.error();
      }
    }
  }
  result.latency = latency_figures(round_trips_ns.snapshot());
  return result;
}

Status WorkloadClient::send_next(Connection& connection, std::uint32_t number, double now_s) {
  request_.clear();
  while (connection.pipeline.size() < workload_.pipeline)
    connection.pipeline.push_back(commands_.append_next(number, request_));
  connection.sent_at_s = now_s;
  return connection.link.send(request_) ? Status{} : no_reply();
}

Status WorkloadClient::receive(Connection& connection) {
  char* const input = connection.input.data();
  const ssize_t received = recv(connection.link.descriptor(), input + connection.received_bytes,
                                connection.input.size() - connection.received_bytes, 0);
  if (received <= 0) return no_reply();
  connection.received_bytes += static_cast<std::size_t>(received);
  std::string_view rest(input + connection.checked_bytes, input + connection.received_bytes);
  for (; connection.answered < connection.pipeline.size(); ++connection.answered) {
    const SentCommand& command = connection.pipeline[connection.answered];
    const std::string_view reply = rest.substr(0, first_reply_bytes(rest));
    if (reply.empty() && connection.received_bytes < connection.input.size()) return {};
    if (!commands_.accept(command, reply)) return wrong_reply(command, rest);
    connection.checked_bytes += reply.size();
    rest.remove_prefix(reply.size());
  }
  if (!rest.empty()) return Error{"a server sent more replies than it had received commands"};
  connection.pipeline.clear();
  connection.received_bytes = connection.checked_bytes = connection.answered = 0;
  return {};
}

}  // namespace annulus::bench
