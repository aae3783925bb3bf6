#include "tools/cli/demo/failover_load.h"

#include <poll.h>

#include <algorithm>
#include <sstream>
#include <unordered_map>

namespace annulus::tools {
namespace {

constexpr int kFailoverTimeoutSeconds = 60;  // A laptop's disk may stall.

/// How often each element occurs in a reply to LRANGE. No element has white space.
std::unordered_map<std::string, std::uint64_t> count_elements(const std::string& reply) {
  std::unordered_map<std::string, std::uint64_t> counts;
  std::istringstream words(reply);
  std::string length;
  words >> length;
  for (std::string element; words >> length >> element;) ++counts[element];
  return counts;
}

}  // namespace

FailoverLoad::FailoverLoad(std::vector<std::uint16_t> ports)
    : ports_(std::move(ports)), writers_(kClients) {
  CHECK(!ports_.empty());
  for (std::size_t i = 0; i < writers_.size(); ++i) {
    writers_[i].key = "demo:writes:" + std::to_string(i);
    writers_[i].server = i % ports_.size();
  }
}

Result<double> FailoverLoad::run(double seconds, const StopSignals& signals) {
  pause_seconds_ = 0;
  for (Writer& writer : writers_) {
    writer.first_of_run = writer.acknowledged.size();
    writer.has_progressed = false;
  }
  const Stopwatch watch;
  while (watch.seconds() < seconds || !std::ranges::all_of(writers_, &Writer::has_progressed)) {
    if (signals.wait(0)) return Error{"interrupted"};
    if (watch.seconds() > seconds + kFailoverTimeoutSeconds) {
      return Error{"a client could not write for " + std::to_string(kFailoverTimeoutSeconds) +
                   " s; the last error was: " + last_error_};
    }
    std::vector<pollfd> sockets;
    for (Writer& writer : writers_) {
      if (!writer.link) send_next(writer);
      sockets.push_back({writer.link ? writer.link->descriptor() : -1, POLLIN, 0});
    }
    poll(sockets.data(), sockets.size(), 10);
    for (std::size_t i = 0; i < writers_.size(); ++i) {
      if (sockets[i].revents == 0) continue;
      receive(writers_[i]);
      send_next(writers_[i]);
    }
  }
  // A pause that has not ended yet counts too.
  for (const Writer& writer : writers_) {
    pause_seconds_ = std::max(pause_seconds_, writer.since_acknowledged.seconds());
  }
  return pause_seconds_;
}

void FailoverLoad::send_next(Writer& writer) {
  if (!writer.link) {
    auto link = RedisLink::connect({dataplane::kLoopback, ports_[writer.server]});
    if (!link) return change_server(writer, link.error());
    writer.link.emplace(std::move(link).value());
  }
  std::string request;
  append_command({"RPUSH", writer.key, std::to_string(writer.acknowledged.size())}, request);
  writer.acknowledged.push_back(false);
  if (const Status sent = writer.link->send(request); !sent) change_server(writer, sent.error());
}

void FailoverLoad::receive(Writer& writer) {
  CHECK(writer.link.has_value());
  const auto replies = writer.link->receive();
  if (!replies) return change_server(writer, replies.error());
  if (!replies->front().starts_with(':')) {
    last_error_ = replies->front();  // A proxy refuses writes during a long election.
    return;
  }
  writer.acknowledged.back() = true;
  writer.has_progressed = writer.acknowledged.size() > writer.first_of_run;
  pause_seconds_ = std::max(pause_seconds_, writer.since_acknowledged.seconds());
  writer.since_acknowledged = {};
}

void FailoverLoad::change_server(Writer& writer, const Error& reason) {
  last_error_ = reason.message;
  writer.link.reset();
  writer.server = (writer.server + 1) % ports_.size();
}

Result<WriteCounts> FailoverLoad::verify() const {
  WriteCounts counts;
  for (const Writer& writer : writers_) {
    auto link = RedisLink::connect({dataplane::kLoopback, ports_[writer.server]});
    if (!link) return link.error();
    link->set_patience(kFailoverTimeoutSeconds);
    const auto replies = link->call({{"LRANGE", writer.key, "0", "-1"}});
    if (!replies) return replies.error();
    if (!replies->front().starts_with('*')) {
      return Error{"cannot read the writes back: " + replies->front()};
    }
    auto stored = count_elements(replies->front());
    for (std::size_t number = 0; number < writer.acknowledged.size(); ++number) {
      const std::uint64_t copies = stored[std::to_string(number)];
      if (copies > 1) ++counts.duplicated;
      if (!writer.acknowledged[number]) continue;
      ++counts.acknowledged;
      if (copies == 0) ++counts.lost;
    }
  }
  return counts;
}

}  // namespace annulus::tools
