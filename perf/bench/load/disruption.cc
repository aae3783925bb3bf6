#include "perf/bench/load/disruption.h"

#include <algorithm>
#include <atomic>
#include <chrono>
#include <cmath>
#include <future>
#include <thread>

#include "perf/bench/load/redis_load.h"

namespace annulus::bench {
namespace {

constexpr std::uint32_t kDisruptedKeys = 100;
/// The one connection sends whether replies come or not, for as long as an outage may last.
constexpr std::uint32_t kDisruptedCommandsMax = 1'000'000;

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
  RedisLoad load(CheckedCommands({.connections = 1, .value_bytes = 8}, kDisruptedKeys, ""),
                 {.pipelines_max = kDisruptedCommandsMax});
  if (Status connected = load.connect({plan.port}); !connected) return connected;
  if (const auto written = load.write_all(); !written) return written.error();
  const StallWatch stalls;
  const Stopwatch watch;
  std::atomic<bool> is_over{false};  // It is relaxed, because it publishes nothing.
  // The disruption stays on this thread, because a Child dies with the thread that started it.
  auto client = std::async(std::launch::async, [&] {
    const auto until = [&](const Noticed&) { return is_over.load(std::memory_order_relaxed); };
    return load.run({.rate = static_cast<double>(plan.rate), .until = until});
  });
  std::this_thread::sleep_for(std::chrono::nanoseconds(plan.load_before));
  const double begun = watch.seconds();
  const Status done = plan.disrupt();
  std::this_thread::sleep_for(std::chrono::nanoseconds(plan.load_after));
  is_over.store(true, std::memory_order_relaxed);
  const auto noticed = client.get();
  if (!done) return done;
  if (!noticed) return noticed.error();
  for (const Noticed::Answers& each : noticed->answers) {
    if (each.at - each.took >= begun) figures.took_us.push_back(each.took * 1e6);
  }
  figures.gaps_ms.push_back(noticed->longest_gap(begun, noticed->answers.back().at) * 1e3);
  figures.stalls_ms.push_back(stalls.longest_ms());
  const auto read = load.read_all();
  return read ? Status{} : read.error();
}

}  // namespace annulus::bench
