// A steady load through a proxy, for experiments that measure the gaps in its replies.
#pragma once

#include <atomic>
#include <chrono>
#include <cstdint>
#include <map>
#include <string>
#include <thread>
#include <vector>

#include "dataplane/clock.h"
#include "dataplane/result.h"
#include "dataplane/udp/udp_socket.h"
#include "perf/bench/report.h"

namespace annulus::bench {

/// By the nearest rank: of few values the 99th percentile is the greatest.
double quantile_of(std::vector<double> values, double at);
LatencyFigures latency_figures(const std::vector<double>& took_us);
/// The longest time within [from, below) in which nothing was completed.
double longest_gap_ms(const std::vector<Nanos>& completions, Nanos from, Nanos below);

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
  /// Everything is answered within this time after the load has ended.
  static constexpr Nanos kAnswered = 10 * kSecond;

  /// `port` is that of a proxy on loopback.
  OpenLoop(std::uint16_t port, std::uint32_t rate) : port_(port), rate_(rate) {}

  /// Goes on until `until`, which the caller may still bring forward, and then until everything is
  /// answered.
  Status run(const std::atomic<Nanos>& until);
  /// After run(): fails unless every key holds what was last written to it.
  Status check_values() const;
  const std::vector<Nanos>& completions() const { return completions_; }
  /// Returns the latencies of the commands that were due in [from, below), in that order.
  std::vector<double> took_us(Nanos from, Nanos below) const;

 private:
  Status send_due(Nanos now);
  Status read_some();

  const std::uint16_t port_;
  const std::uint32_t rate_;
  dataplane::Descriptor connection_;
  dataplane::TscClock clock_;
  std::vector<Nanos> intended_;
  std::vector<Nanos> completions_;  // replies come in the order of the commands
  std::map<std::string, std::string> written_;
  std::string output_;
  std::string input_;
};

}  // namespace annulus::bench
