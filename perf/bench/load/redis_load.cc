#include "perf/bench/load/redis_load.h"

#include <poll.h>
#include <sys/epoll.h>
#include <sys/prctl.h>
#include <sys/socket.h>

#include <algorithm>
#include <array>
#include <cctype>
#include <thread>
#include <utility>

#include "services/redis/resp_reader.h"

namespace annulus::bench {
namespace {

/// This is more than the key and the framing of one command.
constexpr std::uint32_t kCommandOverheadBytes = 100;
/// A pass over the keys has about this much in flight. A connection does not read while it sends,
/// so a pipeline must fit into the server's buffers.
constexpr std::uint32_t kPassBytes = 400'000;
constexpr double kLoadWaitSeconds = 0.001;
constexpr double kSignalCheckSeconds = 0.1;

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

}  // namespace

RedisLoad::RedisLoad(CheckedCommands commands, RedisLoadOptions options)
    : commands_(std::move(commands)), options_(std::move(options)) {}

Status RedisLoad::connect(const std::vector<std::uint16_t>& ports,
                          const annulus::Result<std::string>& password) {
  if (commands_.keys() > kNumberedKeysMax) {
    return Error{"the load has more than " + std::to_string(kNumberedKeysMax) +
                 " keys; choose a smaller state or larger values"};
  }
  const ClientWorkload& workload = commands_.workload();
  const std::uint32_t count = workload.connections + workload.background_writers;
  const std::size_t input_bytes =
      std::size_t{workload.pipeline} * (workload.value_bytes + kCommandOverheadBytes);
  disconnect();
  epoll_ = dataplane::Descriptor(epoll_create1(EPOLL_CLOEXEC));
  for (std::uint32_t i = 0; i < count; ++i) {
    auto link =
        tools::RedisLink::connect({dataplane::kLoopback, ports[i % ports.size()]}, password);
    if (!link) return link.error();
    link->set_patience(kPatienceSeconds);
    epoll_event event{.events = EPOLLIN, .data = {.u32 = i}};
    CHECK(epoll_ctl(epoll_.get(), EPOLL_CTL_ADD, link->descriptor(), &event) == 0);
    connections_.push_back({std::move(link).value(), std::vector<char>(input_bytes)});
  }
  ready_.clear();
  for (std::uint32_t i = 0; i < count * options_.pipelines_max; ++i) ready_.push_back(i % count);
  return {};
}

annulus::Result<Noticed> RedisLoad::run(const RedisTraffic& traffic) {
  // A pipeline that is sent late counts as a slow one, and the default slack of timers is 50 us.
  if (traffic.rate != 0) prctl(PR_SET_TIMERSLACK, 1);
  begin(traffic);
  return finish();
}

annulus::Result<Noticed> RedisLoad::write_all() {
  begin_writing_all();
  return finish();
}

annulus::Result<Noticed> RedisLoad::read_all() {
  begin_pass({.key_end = commands_.keys()});
  return finish();
}

annulus::Result<Noticed> RedisLoad::read_one(std::uint32_t key) {
  begin_pass({.key_next = key, .key_end = key + 1});
  return finish();
}

annulus::Result<Noticed> RedisLoad::read_since(const CheckedCommands::Versions& earlier) {
  begin_pass({.key_end = commands_.keys(), .skips_unchanged = &earlier});
  return finish();
}

Status RedisLoad::read_all_at(std::uint16_t port) {
  if (Status connected = connect({port}); !connected) return connected;
  const auto read = read_all();
  disconnect();
  return read ? Status{} : read.error();
}

void RedisLoad::begin(const RedisTraffic& traffic) {
  CHECK(is_done() && !connections_.empty());
  traffic_ = traffic;
  if (traffic.pipeline == 0) traffic_.pipeline = commands_.workload().pipeline;
  pass_.reset();
  noticed_ = {};
  began_ = options_.clock();
  progress_at_ = 0;
  sent_ = 0;
  is_sending_ = true;
}

void RedisLoad::begin_writing_all() { begin_pass({.writes = true, .key_end = commands_.keys()}); }

void RedisLoad::begin_pass(const KeyPass& pass) {
  begin({.outstanding_max = connections_.size()});
  pass_ = pass;
}

annulus::Result<Noticed> RedisLoad::finish() {
  for (double check_at = 0; !is_done();) {
    if (const auto polled = poll(kLoadWaitSeconds); !polled) return polled.error();
    if (traffic_.signals == nullptr || noticed_.seconds < check_at) continue;
    if (traffic_.signals->wait(0)) return Error{"interrupted"};
    check_at = noticed_.seconds + kSignalCheckSeconds;
  }
  return std::move(noticed_);
}

annulus::Result<std::uint32_t> RedisLoad::poll(double wait_seconds) {
  transfers_ = 0;
  if (Status sent = send_due(); !sent) return sent.error();
  if (is_done()) return transfers_;
  if (may_send()) wait_seconds = std::min(wait_seconds, next_due() - now());
  // epoll_wait() counts in milliseconds, which is too coarse for the schedule of an open loop.
  const int wait_ms = static_cast<int>(std::max(wait_seconds, 0.0) * 1e3);
  if (wait_ms == 0 && wait_seconds > 0) {
    pollfd wait{epoll_.get(), POLLIN, 0};
    const timespec timeout{0, static_cast<long>(wait_seconds * 1e9)};
    ppoll(&wait, 1, &timeout, nullptr);
  }
  std::array<epoll_event, 64> events;
  const int count = epoll_wait(epoll_.get(), events.data(), events.size(), wait_ms);
  for (int i = 0; i < count; ++i) {
    if (Status received = receive(events[i].data.u32); !received) return received.error();
    if (Status sent = send_due(); !sent) return sent.error();
  }
  noticed_.seconds = now();
  if (is_sending_ && noticed_.commands != 0) {
    is_sending_ =
        noticed_.seconds < traffic_.seconds && !(traffic_.until && traffic_.until(noticed_));
  }
  if (noticed_.seconds < progress_at_ + kPatienceSeconds) return transfers_;
  return Error{"no answer within " + std::to_string(kPatienceSeconds) +
               " s; the last error was: " + error_last_};
}

double RedisLoad::next_due() const {
  if (traffic_.rate == 0) return now();
  return static_cast<double>(sent_ * traffic_.pipeline) / traffic_.rate;
}

void RedisLoad::append_commands(std::uint32_t number, Pipeline& pipeline) {
  const ClientWorkload& workload = commands_.workload();
  std::vector<SentCommand>& sent = pipeline.commands;
  if (!pass_) {
    sent.resize(traffic_.pipeline);
    for (auto& each : sent) each = commands_.append_next(number, request_, traffic_.lower_percent);
    return;
  }
  const std::uint32_t length =
      std::max(workload.pipeline,
               kPassBytes / workload.connections / (workload.value_bytes + kCommandOverheadBytes));
  const CheckedCommands::Versions* const earlier = pass_->skips_unchanged;
  for (std::uint32_t& key = pass_->key_next; key < pass_->key_end && sent.size() < length; ++key) {
    if (earlier != nullptr && (*earlier)[key].sent == commands_.versions()[key].sent) continue;
    sent.push_back(pass_->writes ? commands_.append_write(key, request_)
                                 : commands_.append_read(key, request_));
  }
}

Status RedisLoad::send_due() {
  while (may_send()) {
    Pipeline pipeline{.due = next_due()};
    if (traffic_.rate != 0 && pipeline.due > now()) break;
    const std::uint32_t number = ready_.front();
    append_commands(number, pipeline);
    is_sending_ = !pipeline.commands.empty() && ++sent_ != traffic_.pipelines;
    if (pipeline.commands.empty()) break;
    ready_.pop_front();
    ++outstanding_;
    if (Status sent = send(number, std::move(pipeline)); !sent) return sent;
  }
  return {};
}

/// `request_` holds the commands of the pipeline.
Status RedisLoad::send(std::uint32_t number, Pipeline pipeline) {
  Connection& connection = connections_[number];
  connection.pipelines.push_back(std::move(pipeline));
  ++transfers_;
  Status sent = connection.link.send(request_);
  request_.clear();
  return sent;
}

Status RedisLoad::receive(std::uint32_t number) {
  Connection& connection = connections_[number];
  std::vector<char>& input = connection.input;
  if (connection.received_bytes == input.size()) input.resize(2 * input.size());
  const ssize_t received = recv(connection.link.descriptor(), &input[connection.received_bytes],
                                input.size() - connection.received_bytes, 0);
  if (received <= 0) return Error{"a server closed a connection of the load"};
  ++transfers_;
  connection.received_bytes += static_cast<std::size_t>(received);
  std::string_view rest(input.data() + connection.checked_bytes,
                        input.data() + connection.received_bytes);
  for (std::size_t bytes = 0; (bytes = first_reply_bytes(rest)) != 0; rest.remove_prefix(bytes)) {
    if (connection.pipelines.empty()) {
      return Error{"a server sent more replies than it had received commands"};
    }
    Pipeline& pipeline = connection.pipelines.front();
    if (Status right = check_reply(pipeline, rest.substr(0, bytes)); !right) return right;
    if (pipeline.answered < pipeline.commands.size()) continue;
    if (Status completed = complete(number, pipeline); !completed) return completed;
    connection.pipelines.pop_front();
  }
  if (rest.empty()) connection.received_bytes = 0;
  connection.checked_bytes = connection.received_bytes - rest.size();
  return {};
}

Status RedisLoad::check_reply(Pipeline& pipeline, std::string_view reply) {
  const SentCommand& command = pipeline.commands[pipeline.answered++];
  if (!options_.retries_errors || !reply.starts_with('-')) {
    return commands_.accept(command, reply) ? Status{} : wrong_reply(command, reply);
  }
  ++noticed_.errors;
  error_last_ = reply.substr(0, reply.size() - 2);
  commands_.on_failure(command);
  pipeline.failed.push_back(command);
  return {};
}

Status RedisLoad::complete(std::uint32_t number, const Pipeline& pipeline) {
  const auto count = static_cast<std::uint32_t>(pipeline.commands.size() - pipeline.failed.size());
  if (count != 0) progress_at_ = now();
  if (!pass_ && number >= commands_.workload().connections) {
    noticed_.background_writes += count;
  } else if (count != 0) {
    noticed_.commands += count;
    noticed_.answers.push_back({progress_at_, progress_at_ - pipeline.due, count});
  }
  if (pipeline.failed.empty()) {
    ready_.push_back(number);
    --outstanding_;
    return {};
  }
  // A server that refuses at once must not be kept busy with refusing.
  std::this_thread::sleep_for(std::chrono::milliseconds(1));
  Pipeline retry{.due = pipeline.due};
  for (const SentCommand& failed : pipeline.failed) {
    retry.commands.push_back(failed.is_write ? commands_.append_write(failed.key, request_)
                                             : commands_.append_read(failed.key, request_));
  }
  return send(number, std::move(retry));
}

}  // namespace annulus::bench
