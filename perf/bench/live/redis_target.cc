#include "perf/bench/live/redis_target.h"

#include <algorithm>
#include <atomic>
#include <ctime>
#include <deque>
#include <fstream>
#include <functional>
#include <mutex>
#include <thread>

#include "dataplane/core_map.h"
#include "dataplane/threads.h"
#include "node/assembly/host_lookup.h"
#include "perf/bench/load/checked_commands.h"
#include "proxy/protocol/commands/refusal_codes.h"
#include "services/redis/resp_reader.h"

namespace annulus::bench {
namespace {

/// A connection does not read while it sends, so a pipeline must fit into the proxy's buffers.
constexpr std::uint32_t kPipelineBytesMax = 256U << 10U;
constexpr std::uint32_t kKeysPerRemoval = 500;
constexpr Nanos kStopCheckInterval = 10 * kMillisecond;
/// The threads of a step start within this time.
constexpr Nanos kThreadStartTime = 20 * kMillisecond;

bool is_passing_error(std::string_view error) {
  return proxy::is_temporary_refusal(error) || error.starts_with("ERR outcome unknown");
}

/// The arrival times of one step, which all connections share.
class ArrivalSchedule {
 public:
  ArrivalSchedule(std::uint64_t per_second, Nanos begin, Nanos end)
      : gap_(1e9 / static_cast<double>(per_second)), end_(end), next_(begin) {}

  /// Waits until commands are due, and returns the times of at most `count` of them in `due`.
  /// That stays empty once the step is over. One thread waits for the time, and the others for it.
  void take(std::size_t count, const std::atomic<bool>& stops, std::vector<Nanos>& due) {
    const std::lock_guard lock(mutex_);
    due.clear();
    while (due.empty() && next_ < end_ && !stops.load(std::memory_order_relaxed)) {
      const Nanos now = clock_.now();
      if (now >= end_) return;
      if (next_ > now) {
        std::this_thread::sleep_for(
            std::chrono::nanoseconds(std::min(next_ - now, kStopCheckInterval)));
      }
      for (; next_ <= now && due.size() < count;
           next_ += static_cast<Nanos>(random_.exponential() * gap_)) {
        due.push_back(next_);
      }
    }
  }
  /// Only after the threads have ended.
  Nanos taken_until() const { return std::min(next_, end_); }

 private:
  const double gap_;
  const Nanos end_;
  std::mutex mutex_;
  Nanos next_;
  Random random_{1};
  dataplane::TscClock clock_;
};

/// One thread at a time uses it.
class PooledConnection {
 public:
  /// What it has done since begin().
  struct Tally {
    std::uint64_t commands = 0;
    std::uint64_t failed = 0;
    Nanos last_reply_at = 0;
    dataplane::Histogram latency;
  };

  PooledConnection(std::unique_ptr<tools::ServerConnection> connection, CheckedCommands commands,
                   std::uint32_t pipeline)
      : connection_(std::move(connection)), commands_(std::move(commands)), pipeline_(pipeline) {}

  void begin() { tally_ = std::make_unique<Tally>(); }
  const Tally& tally() const { return *tally_; }

  Status sweep(bool writes, const std::atomic<bool>& stops) {
    for (std::uint32_t key = 0;
         key < commands_.keys() && tally_->failed == 0 && !stops.load(std::memory_order_relaxed);) {
      for (due_.clear(); key < commands_.keys() && due_.size() < pipeline_; ++key) {
        due_.push_back(clock_.now());
        sent_.push_back(writes ? commands_.append_write(key, request_)
                               : commands_.append_read(key, request_));
      }
      if (Status done = exchange(); !done) return done;
    }
    return {};
  }

  Status follow(ArrivalSchedule& schedule, const std::atomic<bool>& stops) {
    while (schedule.take(pipeline_, stops, due_), !due_.empty()) {
      while (sent_.size() < due_.size()) sent_.push_back(commands_.append_next(0, request_));
      if (Status done = exchange(); !done) return done;
    }
    return {};
  }

 private:
  /// It reads all replies even after a wrong one, so that no write can follow the keys' removal.
  Status exchange() {
    if (Status sent = connection_->send(request_); !sent) return sent;
    request_.clear();
    input_.clear();
    Status outcome;
    for (std::size_t i = 0, used = 0; i < sent_.size();) {
      std::string_view rest = std::string_view(input_).substr(used);
      if (!statemachine::kv::redis::take_resp_item(rest)) {
        if (Status received = connection_->receive(input_); !received) return received;
        tally_->last_reply_at = clock_.now();
        continue;
      }
      const std::size_t end = input_.size() - rest.size();
      if (outcome) outcome = check(sent_[i], std::string_view(input_).substr(used, end - used));
      const Nanos took = tally_->last_reply_at - due_[i++];
      tally_->latency.record(static_cast<std::uint64_t>(std::max<Nanos>(took, 0)));
      used = end;
    }
    sent_.clear();
    return outcome;
  }

  Status check(const SentCommand& command, std::string_view reply) {
    if (reply.starts_with('-')) {
      const std::string_view error = reply.substr(1, reply.size() - 3);
      if (!is_passing_error(error)) {
        return Error{(command.is_write ? "SET failed: " : "GET failed: ") + std::string(error)};
      }
      commands_.on_failure(command);
      ++tally_->failed;
      return {};
    }
    if (!commands_.accept(command, reply)) {
      return reply == "$-1\r\n" ? load_key_gone() : load_value_wrong();
    }
    ++tally_->commands;
    return {};
  }

  const std::unique_ptr<tools::ServerConnection> connection_;
  CheckedCommands commands_;
  const std::uint32_t pipeline_;
  dataplane::TscClock clock_;
  std::unique_ptr<Tally> tally_;
  std::vector<SentCommand> sent_;
  std::vector<Nanos> due_;  // for each of `sent_`
  std::string request_;
  std::string input_;
};

struct ThreadTimes {
  Nanos running = 0;
  Nanos waiting_for_cpu = 0;  // It stays 0 if the kernel does not count this.
};

ThreadTimes times_of_this_thread() {
  ThreadTimes times;
  std::ifstream("/proc/thread-self/schedstat") >> times.running >> times.waiting_for_cpu;
  timespec used{};
  clock_gettime(CLOCK_THREAD_CPUTIME_ID, &used);
  times.running = used.tv_sec * kSecond + used.tv_nsec;
  return times;
}

class RedisTarget final : public LoadTarget {
 public:
  RedisTarget(RedisTargetOptions options, LoadShape shape, const tools::StopSignals& signals)
      : options_(std::move(options)), shape_(std::move(shape)), signals_(signals) {}

  Status connect();
  const TargetFacts& facts() const override { return facts_; }
  annulus::Result<bool> sweep(Sweep sweep) override;
  annulus::Result<LoadStep> run(std::uint64_t per_second, double seconds) override;

 private:
  Status read_facts();
  /// Returns the sum of the threads' times.
  annulus::Result<ThreadTimes> on_all_connections(
      const std::function<Status(PooledConnection&)>& work);
  annulus::Result<bool> remove_keys();

  const RedisTargetOptions options_;
  const LoadShape shape_;
  const tools::StopSignals& signals_;
  TargetFacts facts_;
  std::deque<PooledConnection> connections_;
  std::atomic<bool> stops_{false};  // It is relaxed, because it publishes nothing.
};

Status RedisTarget::read_facts() {
  auto port = tools::RedisPort::connect(options_.port);
  if (!port) return port.error();
  // A user who could not remove the keys must not write them.
  if (const auto removed = port->call({"DEL", numbered_key(shape_.key_prefix, 0)}); !removed) {
    return removed.error();
  }
  const auto used = port->info_number("memory", "used_memory");
  if (!used) return used.error();
  const auto limit = port->info_number("memory", "maxmemory");
  if (!limit) return limit.error();
  if (*limit == 0) {
    return Error{port->address() +
                 ": the store did not report its memory; see 'annulus cluster status'"};
  }
  const auto has_log = port->info_number("persistence", "aof_enabled");
  if (!has_log) return has_log.error();
  const auto process = port->info_number("server", "process_id");
  if (!process) return process.error();
  facts_.used_bytes = *used;
  facts_.limit_bytes = *limit;
  facts_.durability = *has_log != 0 ? "disk" : "memory";
  const std::string host = port->disconnect()->numeric_host();
  const auto endpoint = dataplane::parse_endpoint(host + ":1");
  if (host == "::1" || (endpoint && tools::is_on_this_machine({.address = *endpoint}))) {
    facts_.local_process = static_cast<std::int64_t>(*process);
  }
  return {};
}

Status RedisTarget::connect() {
  if (Status read = read_facts(); !read) return read;
  const std::uint32_t count = options_.connections;
  const std::uint32_t pipeline =
      std::min(options_.pipeline, std::max(kPipelineBytesMax / shape_.value_bytes, 1U));
  const ClientWorkload workload{
      .connections = 1, .read_percent = shape_.read_percent, .value_bytes = shape_.value_bytes};
  for (std::uint32_t i = 0, first = 0; i < count; ++i) {
    if (signals_.wait(0)) return load_interrupted();
    auto port = tools::RedisPort::connect(options_.port);
    if (!port) {
      return Error{"connection " + std::to_string(i + 1) +
                   " of --connections: " + port.error().message};
    }
    const std::uint32_t keys = (shape_.keys - first) / (count - i);
    connections_.emplace_back(
        port->disconnect(),
        CheckedCommands(workload, keys, "", {shape_.key_prefix, first, shape_.ttl_seconds}),
        pipeline);
    first += keys;
  }
  facts_.outstanding_max = count * pipeline;
  facts_.batch_max = pipeline;
  facts_.client = "Redis port " + options_.port.server.address() +
                  (options_.port.server.tls.is_enabled ? " with TLS, " : ", ") +
                  std::to_string(count) + (count == 1 ? " connection" : " connections") +
                  ", pipeline depth up to " + std::to_string(pipeline);
  return {};
}

annulus::Result<ThreadTimes> RedisTarget::on_all_connections(
    const std::function<Status(PooledConnection&)>& work) {
  std::mutex mutex;
  Status outcome;
  ThreadTimes sum;
  const auto fail = [&](const Status& failure) {
    const std::lock_guard lock(mutex);
    if (outcome) outcome = failure;
    stops_.store(true, std::memory_order_relaxed);
  };
  stops_.store(false, std::memory_order_relaxed);
  std::atomic<std::size_t> ended{0};  // It is relaxed, because join() publishes the results.
  std::vector<std::thread> threads(connections_.size());
  for (std::size_t i = 0; i < threads.size(); ++i) {
    connections_[i].begin();
    const auto body = [&, i] {
      if (Status done = work(connections_[i]); !done) fail(done);
      const ThreadTimes times = times_of_this_thread();
      const std::lock_guard lock(mutex);
      sum = {sum.running + times.running, sum.waiting_for_cpu + times.waiting_for_cpu};
      ended.fetch_add(1, std::memory_order_relaxed);
    };
    if (Status started = dataplane::start_thread(threads[i], "load", "for a connection", body);
        !started) {
      fail(started);
    }
  }
  while (ended.load(std::memory_order_relaxed) < threads.size() &&
         !stops_.load(std::memory_order_relaxed)) {
    if (signals_.wait(kStopCheckInterval / kMillisecond)) fail(load_interrupted());
  }
  for (std::thread& thread : threads) {
    if (thread.joinable()) thread.join();
  }
  if (!outcome) return outcome.error();
  return sum;
}

/// It uses a new connection, because a failure may have broken the others.
annulus::Result<bool> RedisTarget::remove_keys() {
  connections_.clear();
  auto port = tools::RedisPort::connect(options_.port);
  if (!port) return port.error();
  for (std::uint32_t number = 0; number < shape_.keys;) {
    std::vector<std::string> words = {"DEL"};
    while (number < shape_.keys && words.size() <= kKeysPerRemoval) {
      words.push_back(numbered_key(shape_.key_prefix, number++));
    }
    const auto reply = port->ask({words.begin(), words.end()});
    if (!reply) return reply.error();
    if (is_passing_error(reply->error)) return false;
    if (!reply->error.empty()) return Error{"DEL failed: " + reply->error};
  }
  return true;
}

annulus::Result<bool> RedisTarget::sweep(Sweep sweep) {
  if (sweep == Sweep::kRemove) return remove_keys();
  const auto done = on_all_connections(
      [&](PooledConnection& each) { return each.sweep(sweep == Sweep::kWrite, stops_); });
  if (!done) return done.error();
  return std::ranges::all_of(connections_,
                             [](const PooledConnection& each) { return each.tally().failed == 0; });
}

annulus::Result<LoadStep> RedisTarget::run(std::uint64_t per_second, double seconds) {
  const Nanos begin = dataplane::TscClock().now() + kThreadStartTime;
  Nanos end = begin + static_cast<Nanos>(seconds * kSecond);
  ArrivalSchedule schedule(per_second, begin, end);
  const auto times =
      on_all_connections([&](PooledConnection& each) { return each.follow(schedule, stops_); });
  if (!times) return times.error();
  LoadStep step{.offered_per_second = per_second};
  dataplane::Histogram::Snapshot latency;
  for (const PooledConnection& each : connections_) {
    step.commands += each.tally().commands;
    step.failed += each.tally().failed;
    latency.merge(each.tally().latency.snapshot());
    end = std::max(end, each.tally().last_reply_at);
  }
  const auto elapsed = static_cast<double>(end - begin);
  step.seconds = elapsed / kSecond;
  step.sent_seconds = static_cast<double>(schedule.taken_until() - begin) / kSecond;
  step.latency = latency_figures(latency);
  // Either the threads use up the CPUs, or they queue for CPUs that other processes use.
  const auto threads = static_cast<double>(connections_.size());
  const auto cpus = static_cast<double>(dataplane::this_host().cpus.size());
  const auto running = static_cast<double>(times->running);
  const double runnable = running + static_cast<double>(times->waiting_for_cpu);
  step.generator_busy = std::min(std::max(running / cpus, runnable / threads) / elapsed, 1.0);
  return step;
}

}  // namespace

annulus::Result<std::unique_ptr<LoadTarget>> open_redis_target(const RedisTargetOptions& options,
                                                               const LoadShape& shape,
                                                               const tools::StopSignals& signals) {
  if (shape.keys < options.connections) {
    return Error{"each connection needs a key of its own; raise --keys, or lower --connections"};
  }
  RedisTargetOptions impatient = options;
  impatient.port.ready_wait = std::chrono::seconds(3);
  // A proxy answers within 5 s by default, if only with an error.
  impatient.port.server.silence_max = std::chrono::seconds(10);
  auto target = std::make_unique<RedisTarget>(impatient, shape, signals);
  if (Status connected = target->connect(); !connected) return connected.error();
  return std::unique_ptr<LoadTarget>(std::move(target));
}

}  // namespace annulus::bench
