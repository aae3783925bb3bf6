#include "perf/bench/load/open_loop.h"

#include <poll.h>

#include <algorithm>
#include <atomic>
#include <chrono>
#include <cmath>
#include <map>
#include <string>
#include <thread>

#include "node/server/process/sockets.h"
#include "tools/cli/demo/redis_link.h"

namespace annulus::bench {
namespace {

constexpr std::uint32_t kOpenLoopKeys = 100;
/// Everything is answered within this time after the load has ended.
constexpr Nanos kAnsweredWithin = 10 * kSecond;
/// A proxy may stop reading for as long as a server takes to restart.
constexpr int kOpenLoopPatienceSeconds = 120;

/// How long this machine makes a thread wait that wants to run every 200 us.
class StallWatch {
 public:
  StallWatch() : thread_([this] { run(); }) {}
  StallWatch(const StallWatch&) = delete;
  StallWatch& operator=(const StallWatch&) = delete;
  ~StallWatch() {
    ended_.store(true, std::memory_order_relaxed);
    thread_.join();
  }
  double longest_ms() const { return longest_ms_.load(std::memory_order_relaxed); }

 private:
  void run() {
    dataplane::TscClock clock;
    for (Nanos last = clock.now(); !ended_.load(std::memory_order_relaxed);) {
      std::this_thread::sleep_for(std::chrono::microseconds(200));
      const Nanos now = clock.now();
      const double gap_ms = static_cast<double>(now - last) / 1e6;
      if (gap_ms > longest_ms()) longest_ms_.store(gap_ms, std::memory_order_relaxed);
      last = now;
    }
  }

  std::atomic<bool> ended_{false};     // relaxed: nothing is published through it,
  std::atomic<double> longest_ms_{0};  // nor through this
  std::thread thread_;
};

/// Sets one key after another at a steady rate, whether answers come or not.
class OpenLoop {
 public:
  OpenLoop(tools::RedisLink link, std::uint32_t rate) : link_(std::move(link)), rate_(rate) {}

  /// Sends until `until`, which the caller may still bring forward, and waits for all replies.
  Status run(const std::atomic<Nanos>& until);
  /// After run(): fails unless every key holds what was last written to it.
  Status check_values();
  /// Appends the latencies of the commands that were due in [from, below).
  void add_latencies(Nanos from, Nanos below, std::vector<double>& took_us) const;
  /// The longest time within [from, below) in which nothing was completed.
  double longest_gap_ms(Nanos from, Nanos below) const;

 private:
  Status send_due(Nanos now);

  tools::RedisLink link_;
  const std::uint32_t rate_;
  std::vector<Nanos> intended_;     // Its last entry is that of the next command.
  std::vector<Nanos> completions_;  // Replies come in the order of the commands.
  std::map<std::string, std::string> written_;
};

Status OpenLoop::send_due(Nanos now) {
  std::string request;
  while (intended_.back() <= now) {
    const std::string key = "key" + std::to_string(intended_.size() % kOpenLoopKeys);
    const std::string value = std::to_string(intended_.size());
    tools::append_command({"SET", key, value}, request);
    written_[key] = value;
    intended_.push_back(intended_.back() + kSecond / rate_);
  }
  return request.empty() ? Status() : link_.send(request);
}

Status OpenLoop::run(const std::atomic<Nanos>& until) {
  dataplane::TscClock clock;
  intended_.push_back(clock.now());
  while (true) {
    const Nanos now = clock.now();
    const Nanos end = until.load(std::memory_order_relaxed);
    if (now < end) {
      if (Status sent = send_due(now); !sent) return sent;
    } else if (completions_.size() + 1 == intended_.size()) {
      return {};
    } else if (now > end + kAnsweredWithin) {
      return Error{std::to_string(intended_.size() - 1 - completions_.size()) +
                   " commands were not answered"};
    }
    pollfd wait{link_.descriptor(), POLLIN, 0};
    const timespec timeout{0, 200 * kMicrosecond};
    if (ppoll(&wait, 1, &timeout, nullptr) <= 0) continue;
    const auto replies = link_.receive();
    if (!replies) return replies.error();
    completions_.insert(completions_.end(), replies->size(), clock.now());
    for (const std::string& reply : *replies) {
      if (reply != "+OK")
        return Error{"a command got an unexpected reply: " + reply.substr(0, 100)};
    }
  }
}

void OpenLoop::add_latencies(Nanos from, Nanos below, std::vector<double>& took_us) const {
  for (std::size_t i = 0; i < completions_.size(); ++i) {
    if (intended_[i] < from || intended_[i] >= below) continue;
    took_us.push_back(static_cast<double>(completions_[i] - intended_[i]) / 1e3);
  }
}

double OpenLoop::longest_gap_ms(Nanos from, Nanos below) const {
  Nanos longest = 0;
  Nanos last = from;
  for (const Nanos at : completions_) {
    if (at < from) continue;
    longest = std::max(longest, std::min(at, below) - last);
    if (at >= below) break;
    last = at;
  }
  return static_cast<double>(longest) / 1e6;
}

Status OpenLoop::check_values() {
  std::vector<std::vector<std::string>> reads;
  reads.reserve(written_.size());
  for (const auto& [key, value] : written_) reads.push_back({"GET", key});
  const auto replies = link_.call(reads);
  if (!replies) return replies.error();
  std::size_t i = 0;
  for (const auto& [key, value] : written_) {
    const std::string wanted = "$" + std::to_string(value.size()) + "\r\n" + value;
    if (replies.value()[i++] == wanted) continue;
    return Error{key + " holds " + replies.value()[i - 1] +
                 " and not what was acknowledged last, " + value};
  }
  return {};
}

}  // namespace

double quantile_of(std::vector<double> values, double at) {
  if (values.empty()) return 0;
  std::sort(values.begin(), values.end());
  const double rank = std::ceil(at * static_cast<double>(values.size()));
  return values[static_cast<std::size_t>(std::max(rank, 1.0)) - 1];
}

LatencyFigures latency_figures(const std::vector<double>& took_us) {
  return {quantile_of(took_us, 0.5), quantile_of(took_us, 0.99), quantile_of(took_us, 0.999),
          quantile_of(took_us, 1)};
}

Status measure_disruption(const Disruption& plan, DisruptionFigures& figures) {
  auto link = tools::RedisLink::connect({dataplane::kLoopback, plan.port});
  if (!link) return link.error();
  link->set_patience(kOpenLoopPatienceSeconds);
  OpenLoop load(std::move(link).value(), plan.rate);
  dataplane::TscClock clock;
  const StallWatch stalls;
  const Nanos settled = clock.now() + plan.load_before / 4;
  std::atomic<Nanos> until{kNever};  // It is relaxed, because it publishes nothing.
  Status ran;
  std::thread client([&] { ran = load.run(until); });
  std::this_thread::sleep_for(std::chrono::nanoseconds(plan.load_before));
  Status done = plan.prepare ? plan.prepare() : Status();
  const Nanos begun = clock.now();
  if (done) done = plan.disrupt();
  const Nanos ended = clock.now() + plan.load_after;
  until.store(ended, std::memory_order_relaxed);
  client.join();
  if (!done) return done;
  if (!ran) return ran;
  load.add_latencies(settled, begun, figures.healthy_us);
  load.add_latencies(begun, ended, figures.took_us);
  figures.healthy_gaps_ms.push_back(load.longest_gap_ms(settled, begun));
  figures.gaps_ms.push_back(load.longest_gap_ms(begun, kNever));
  figures.stalls_ms.push_back(stalls.longest_ms());
  return load.check_values();
}

}  // namespace annulus::bench
