#include "perf/bench/emulation/pipeline_load.h"

#include <sys/socket.h>

#include <algorithm>

namespace annulus::bench {

Status PipelineLoad::connect(std::uint16_t port) {
  while (connections_.size() * kPipelineCommands < load_.outstanding) {
    auto link = tools::RedisLink::connect({dataplane::kLoopback, port}, std::string());
    if (!link) return link.error();
    waits_.push_back({link->descriptor(), POLLIN, 0});
    connections_.push_back({std::move(link).value()});
  }
  return {};
}

dataplane::PollResult PipelineLoad::poll(Nanos now, std::uint32_t /*budget*/) {
  const Load::Phase phase = phase_.load();
  const bool is_loading = phase == Load::Phase::kLoading;
  const auto has_commands = [&] {
    return is_loading ? keys_loaded_ < keys_ : phase == Load::Phase::kRunning;
  };
  const auto is_idle = [](const Connection& each) { return each.expected.empty(); };
  if (!std::ranges::all_of(connections_, is_idle)) ::poll(waits_.data(), waits_.size(), 0);
  std::uint32_t work = 0;
  for (std::size_t i = 0; i < connections_.size(); ++i) {
    Connection& connection = connections_[i];
    const bool has_input = std::exchange(waits_[i].revents, 0) != 0;
    if (has_input) receive(connection, now);
    const bool sends = is_idle(connection) && has_commands();
    if (sends) send_pipeline(connection, is_loading, now);
    work += has_input || sends ? 1 : 0;
  }
  const bool is_done = !has_commands() && std::ranges::all_of(connections_, is_idle);
  settled_.store(is_done ? phase : Load::Phase::kNone);
  return {work, kNever};
}

/// A pipeline is far smaller than a socket's buffer, which is empty.
void PipelineLoad::send_pipeline(Connection& connection, bool is_loading, Nanos now) {
  connection.request.clear();
  connection.commands =
      is_loading ? std::min(kPipelineCommands, keys_ - keys_loaded_) : kPipelineCommands;
  for (std::uint32_t i = 0; i < connection.commands; ++i) {
    add_command(connection, is_loading ? keys_loaded_++ : random_.below(keys_),
                is_loading || load_.kind == EmulatedLoad::Kind::kRedisSets);
  }
  connection.sent_at = now;
  if (!connection.link.send(connection.request)) counters_[LoadCounter::kFailed].add();
}

/// A value begins with its key.
void PipelineLoad::add_command(Connection& connection, std::uint64_t key, bool writes) {
  const std::string name = std::to_string(key);
  value_.assign(name).resize(load_.value_bytes, 'v');
  if (writes) {
    tools::append_command({"SET", name, value_}, connection.request);
    connection.expected += "+OK\r\n";
    return;
  }
  tools::append_command({"GET", name}, connection.request);
  connection.expected.append("$").append(std::to_string(value_.size())).append("\r\n");
  connection.expected.append(value_).append("\r\n");
}

void PipelineLoad::receive(Connection& connection, Nanos now) {
  const ssize_t bytes =
      recv(connection.link.descriptor(), input_.data(), input_.size(), MSG_DONTWAIT);
  const std::string_view part(input_.data(), std::max<ssize_t>(bytes, 0));
  const std::string_view rest =
      std::string_view(connection.expected).substr(connection.received_bytes);
  if (bytes <= 0 || !rest.starts_with(part)) {
    return counters_[bytes <= 0 ? LoadCounter::kFailed : LoadCounter::kWrong].add();
  }
  connection.received_bytes += part.size();
  if (part.size() < rest.size()) return;
  counters_[LoadCounter::kCommands].add(connection.commands);
  latency_.record(static_cast<std::uint64_t>(now - connection.sent_at));
  connection.expected.clear();
  connection.received_bytes = 0;
}

}  // namespace annulus::bench
