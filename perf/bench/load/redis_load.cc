#include "perf/bench/load/redis_load.h"

#include <sys/prctl.h>

#include <algorithm>
#include <cstdlib>
#include <utility>

namespace annulus::bench {
namespace {

std::string key_name(std::uint32_t key) {
  std::string name(8, '0');
  for (std::size_t i = name.size(); key != 0; key /= 16) name[--i] = "0123456789abcdef"[key % 16];
  return name;
}

constexpr double kWaitSecondsMax = 0.001;

}  // namespace

// --- Figures

double Noticed::per_second(double from, double to) const {
  double count = 0;
  auto each = std::ranges::upper_bound(answers, from, {}, &Answers::at);
  for (; each != answers.end() && each->at <= to; ++each) count += each->count;
  return count / (to - from);
}

double Noticed::longest_gap() const {
  double gap = 0;
  double last = 0;
  for (const Answers& each : answers) gap = std::max(gap, each.at - std::exchange(last, each.at));
  return std::max(gap, seconds - last);
}

LatencyFigures Noticed::latency() const {
  std::vector<Answers> sorted = answers;
  std::ranges::sort(sorted, {}, &Answers::took);
  const auto us = [&](double share) {
    double left = share * static_cast<double>(commands);
    for (const Answers& each : sorted) {
      left -= each.count;
      if (left <= 0) return each.took * 1e6;
    }
    return 0.0;
  };
  return {us(0.5), us(0.99), us(0.999), us(1)};
}

Curve Noticed::curve(const std::string& name, double step, double later) const {
  Curve curve{name, {}};
  for (int i = 1; i * step <= seconds; ++i) {
    curve.points.emplace_back(later + i * step, per_second((i - 1) * step, i * step));
  }
  return curve;
}

// --- Runs

RedisLoad::RedisLoad(const Shape& shape)
    : shape_(shape),
      keys_each_(2 * ((shape.keys - 1) / (2 * shape.connections) + 1)),
      acknowledged_(std::size_t{keys_each_} * shape.connections) {}

RedisLoad::RedisLoad(std::uint32_t state_mb, std::uint32_t value_bytes)
    : RedisLoad(Shape{.keys = static_cast<std::uint32_t>(
                          ((std::uint64_t{state_mb} << 20) - 1) / value_bytes + 1),
                      .value_bytes = value_bytes}) {}

Status RedisLoad::connect(const std::vector<std::uint16_t>& ports) {
  for (const Connection& each : connections_) {
    for (std::size_t i = each.answered; i < each.batch.size(); ++i) {
      doubtful_.insert(each.batch[i].version);
    }
  }
  connections_.clear();
  waits_.clear();
  while (connections_.size() < shape_.connections) {
    const std::uint16_t port = ports[connections_.size() % ports.size()];
    auto link = tools::RedisLink::connect({dataplane::kLoopback, port});
    if (!link) return link.error();
    link->set_patience(kPatienceSeconds);
    waits_.push_back({link->descriptor(), POLLIN, 0});
    connections_.push_back({.link = std::move(link).value()});
  }
  return {};
}

annulus::Result<Noticed> RedisLoad::write_all() { return sweep(true); }
annulus::Result<Noticed> RedisLoad::read_all() { return sweep(false); }

annulus::Result<Noticed> RedisLoad::read_since(std::uint64_t version) {
  return sweep(false, version + 1);
}

annulus::Result<Noticed> RedisLoad::sweep(bool writes, std::uint64_t version_from) {
  std::vector<std::uint32_t> next(shape_.connections);
  return run({}, [&](std::uint32_t connection, std::vector<Sent>& batch) {
    for (std::uint32_t& i = next[connection]; i < keys_each_ && batch.size() < kBatch; ++i) {
      const std::uint32_t key = i * shape_.connections + connection;
      if (acknowledged_[key] >= version_from) batch.push_back({key, writes ? ++version_last_ : 0});
    }
  });
}

annulus::Result<Noticed> RedisLoad::read_one() {
  return run({.batches = 1}, [](std::uint32_t connection, std::vector<Sent>& batch) {
    batch.push_back({.key = connection});
  });
}

annulus::Result<Noticed> RedisLoad::run_random(const Traffic& traffic, bool writes) {
  const std::uint32_t half = keys_each_ / 2;
  return run(traffic, [&](std::uint32_t connection, std::vector<Sent>& batch) {
    while (batch.size() < traffic.batch) {
      const std::uint32_t from = random_() % 100 < traffic.lower_percent ? 0 : half;
      const auto i = from + static_cast<std::uint32_t>(random_() % half);
      batch.push_back({i * shape_.connections + connection, writes ? ++version_last_ : 0});
    }
  });
}

annulus::Result<Noticed> RedisLoad::run(const Traffic& plan, const Source& source) {
  // A batch that is sent late counts as a slow one, and the default slack of timers is 50 us.
  if (plan.rate != 0) prctl(PR_SET_TIMERSLACK, 1);
  const Stopwatch watch;
  const std::uint32_t count = shape_.connections;
  Noticed noticed;
  std::uint64_t batches = 0;
  for (bool ends = false;;) {
    double early_by = 0;
    for (std::uint64_t i = batches, end = i + count; i < end && !ends && early_by <= 0; ++i) {
      Connection& each = connections_[i % count];
      if (!each.batch.empty()) continue;
      const double now = watch.seconds();
      each.due = plan.rate == 0 ? now : static_cast<double>(batches * plan.batch) / plan.rate;
      early_by = each.due - now;
      if (early_by <= 0) source(i % count, each.batch);
      if (each.batch.empty()) continue;
      if (Status sent = send(each); !sent) return sent.error();
      ends = ++batches == plan.batches;
    }
    const auto rests = [](const Connection& each) { return each.batch.empty(); };
    if (early_by <= 0 && std::ranges::all_of(connections_, rests)) return noticed;
    const double wait = early_by > 0 ? std::min(early_by, kWaitSecondsMax) : kWaitSecondsMax;
    if (Status received = receive(watch, wait, noticed); !received) return received.error();
    ends = ends || (plan.until && noticed.commands != 0 && plan.until(noticed));
    if (ends && plan.cut) return noticed;
  }
}

// --- The wire

void RedisLoad::append_value(const Sent& sent, std::string& to) const {
  to.append("$").append(std::to_string(shape_.value_bytes)).append("\r\n");
  const std::size_t end = to.size() + shape_.value_bytes;
  to.append(std::to_string(sent.version)).append(".").append(key_name(sent.key));
  to.resize(end, 'v');
}

Status RedisLoad::send(Connection& connection) {
  request_.clear();
  for (const Sent& each : connection.batch) {
    request_ += each.version == 0 ? "*2\r\n$3\r\nGET\r\n$8\r\n" : "*3\r\n$3\r\nSET\r\n$8\r\n";
    request_.append(key_name(each.key)).append("\r\n");
    if (each.version == 0) continue;
    append_value(each, request_);
    request_ += "\r\n";
  }
  connection.awaits_replicas = shape_.awaited_replicas != 0 && connection.batch[0].version != 0;
  if (connection.awaits_replicas) {
    tools::append_command({"WAIT", std::to_string(shape_.awaited_replicas), "0"}, request_);
  }
  return connection.link.send(request_);
}

Status RedisLoad::receive(const Stopwatch& watch, double wait_seconds, Noticed& noticed) {
  const timespec timeout{0, static_cast<long>(wait_seconds * 1e9)};
  ppoll(waits_.data(), waits_.size(), &timeout, nullptr);
  noticed.seconds = watch.seconds();
  for (std::size_t i = 0; i < waits_.size(); ++i) {
    if (waits_[i].revents == 0) continue;
    if (Status received = receive(connections_[i], noticed); !received) return received;
  }
  const double last = noticed.answers.empty() ? 0 : noticed.answers.back().at;
  if (noticed.seconds < last + kPatienceSeconds) return {};
  return Error{"no answer within " + std::to_string(kPatienceSeconds) +
               " s; the last error was: " + error_last_};
}

Status RedisLoad::receive(Connection& connection, Noticed& noticed) {
  const auto replies = connection.link.receive();
  if (!replies) return replies.error();
  for (const std::string& reply : *replies) {
    if (Status right = on_reply(connection, reply, noticed); !right) return right;
  }
  if (connection.awaits_replicas) return {};
  const std::uint32_t count = std::exchange(connection.uncounted, 0);
  noticed.commands += count;
  const double now = noticed.seconds;
  if (count != 0) noticed.answers.push_back({now, now - connection.due, count});
  if (connection.answered < connection.batch.size()) return {};
  connection.answered = 0;
  connection.batch = std::exchange(connection.failed, {});
  if (connection.batch.empty()) return {};
  poll(nullptr, 0, 1);  // a server that refuses at once is not to be kept busy with that
  return send(connection);
}

Status RedisLoad::on_reply(Connection& connection, const std::string& reply, Noticed& noticed) {
  if (connection.answered == connection.batch.size()) {
    if (!std::exchange(connection.awaits_replicas, false))
      return Error{"nobody asked for " + reply};
    const bool confirmed = reply.starts_with(':') &&
                           std::strtoul(reply.c_str() + 1, nullptr, 10) >= shape_.awaited_replicas;
    return confirmed ? Status{} : Error{"WAIT was answered " + reply.substr(0, 100)};
  }
  const Sent& sent = connection.batch[connection.answered++];
  if (reply.starts_with('-')) {
    ++noticed.errors;
    error_last_ = reply;
    doubtful_.insert(sent.version);
    connection.failed.push_back({sent.key, sent.version == 0 ? 0 : ++version_last_});
    return {};
  }
  ++connection.uncounted;
  if (sent.version == 0) return check(sent.key, reply);
  if (reply != "+OK") return Error{"a write was answered " + reply.substr(0, 100)};
  acknowledged_[sent.key] = sent.version;
  return {};
}

bool RedisLoad::is_value(const std::string& reply, const Sent& sent) {
  expected_.clear();
  append_value(sent, expected_);
  return reply == expected_;
}

/// A write without an answer may take effect at any time, or never.
Status RedisLoad::check(std::uint32_t key, const std::string& reply) {
  if (is_value(reply, {key, acknowledged_[key]})) return {};
  const std::size_t value_at = reply.find('\n') + 1;
  const std::uint64_t version = std::strtoull(reply.c_str() + value_at, nullptr, 10);
  if (doubtful_.contains(version) && is_value(reply, {key, version})) return {};
  return Error{"write " + std::to_string(acknowledged_[key]) + " to key " + key_name(key) +
               " was acknowledged and is lost, which is a bug: the key holds " +
               reply.substr(value_at, 32)};
}

}  // namespace annulus::bench
