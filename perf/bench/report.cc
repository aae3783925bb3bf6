#include "perf/bench/report.h"

#include <sys/utsname.h>

#include <algorithm>
#include <atomic>
#include <cstdio>
#include <fstream>
#include <nlohmann/json.hpp>
#include <numeric>
#include <thread>

#include "dataplane/clock.h"
#include "perf/bench/result_text.h"
#include "tools/commit.h"

namespace annulus::bench {
namespace {

std::string cpu_model() {
  std::ifstream info("/proc/cpuinfo");
  for (std::string line; std::getline(info, line);) {
    if (line.starts_with("model name")) return line.substr(line.find(':') + 2);
  }
  return "unknown";
}

/// Median round trip of one cache line between two threads, in nanoseconds.
double core_round_trip_ns() {
  constexpr int kRounds = 20'000;
  if (std::thread::hardware_concurrency() < 2) return 0;
  // Each stores with release what the other awaits with acquire.
  alignas(64) std::atomic<int> ping{0};
  alignas(64) std::atomic<int> pong{0};
  std::thread other([&] {
    for (int i = 1; i <= kRounds; ++i) {
      for (int spins = 0; ping.load(std::memory_order_acquire) != i; ++spins) {
        if (spins > 10'000) std::this_thread::yield();
      }
      pong.store(i, std::memory_order_release);
    }
  });
  std::vector<std::uint64_t> cycles;
  cycles.reserve(kRounds);
  for (int i = 1; i <= kRounds; ++i) {
    const std::uint64_t start = dataplane::cycles_now();
    ping.store(i, std::memory_order_release);
    for (int spins = 0; pong.load(std::memory_order_acquire) != i; ++spins) {
      if (spins > 10'000) std::this_thread::yield();
    }
    cycles.push_back(dataplane::cycles_now() - start);
  }
  other.join();
  std::nth_element(cycles.begin(), cycles.begin() + kRounds / 2, cycles.end());
  return static_cast<double>(cycles[kRounds / 2]) / dataplane::TscClock::cycles_per_nano();
}

}  // namespace

LatencyFigures latency_figures(const dataplane::Histogram::Snapshot& snapshot) {
  const auto us = [](std::uint64_t ns) { return static_cast<double>(ns) / 1e3; };
  return {us(snapshot.at(0.5)), us(snapshot.at(0.99)), us(snapshot.at(0.999)),
          us(snapshot.at(1.0))};
}

Spread spread_of(std::vector<double> values) {
  std::sort(values.begin(), values.end());
  const double median = std::midpoint(values[(values.size() - 1) / 2], values[values.size() / 2]);
  return {values.front(), median, values.back()};
}

Spread spread_of_ratios(std::vector<double> values, const std::vector<double>& base) {
  for (std::size_t i = 0; i < values.size(); ++i) values[i] /= base[i];
  return spread_of(std::move(values));
}

void note(Result& result, const std::string& name, const Spread& values) {
  result.extra[name] = values.median;
  result.extra[name + "_least"] = values.least;
  result.extra[name + "_most"] = values.most;
}

nlohmann::json machine() {
  static const nlohmann::json instance = [] {
    utsname name{};
    uname(&name);
    dataplane::TscClock calibrated;
    return nlohmann::json{{"cpu", cpu_model()},
                          {"cores", std::thread::hardware_concurrency()},
                          {"kernel", name.release},
                          {"commit", tools::kCommit},
                          {"core_round_trip_ns", std::round(core_round_trip_ns())}};
  }();
  return instance;
}

nlohmann::json to_json(const Result& result) {
  nlohmann::json json{{"experiment", result.experiment},
                      {"label", result.label},
                      {"config", result.config},
                      {"unit", result.unit},
                      {"machine", machine()},
                      {"cpu_ns_per_command", result.cpu_ns_per_command},
                      {"extra", result.extra}};
  json["commands_per_second"] = result.per_second;
  if (result.has_latency) {
    json["latency_us"] = {{"p50", result.latency.p50_us},
                          {"p99", result.latency.p99_us},
                          {"p999", result.latency.p999_us},
                          {"max", result.latency.max_us}};
  }
  if (result.hashes_compared) json["state_hashes_equal"] = result.state_hashes_equal;
  for (const Target& target : result.targets) {
    json["targets"].push_back(
        {{"target", target.text}, {"estimate", target.estimate}, {"met", target.met}});
  }
  return json;
}

Status Report::add(const Result& result) {
  std::printf("%s\n", result_text(result).c_str());
  std::fflush(stdout);
  return record(result);
}

Status Report::append(const nlohmann::json& result) {
  if (path_.empty()) return {};
  std::ofstream file(path_, std::ios::app);
  file << result.dump() << '\n';
  file.flush();
  if (!file) return Error{"cannot write '" + path_ + "': check the directory and its space"};
  return {};
}

Status Report::record(const Result& result) {
  if (!path_.empty()) {
    if (Status written = append(to_json(result)); !written) return written;
  }
  if (result.hashes_compared && !result.state_hashes_equal) {
    return Error{"the replicas differ: these figures are void, and this is a bug"};
  }
  return {};
}

}  // namespace annulus::bench
