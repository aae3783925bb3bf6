#include "proxy/features/debugging/latency_reports.h"

#include <algorithm>
#include <array>
#include <cstdio>
#include <optional>
#include <utility>
#include <vector>

namespace annulus::proxy {
namespace {

std::optional<LatencyHistogram> latencies_of(const ThreadPause& pause, const CommandInfo& command) {
  std::optional<LatencyHistogram> sum;
  for (const ThreadState* thread : pause.threads()) {
    const LatencyHistogram* const part = thread->statistics.row(command).latencies.get();
    if (part != nullptr) (sum ? *sum : sum.emplace()) += *part;
  }
  return sum;
}

/// The counts are cumulative, and their bounds are powers of two.
void write_histogram(const LatencyHistogram& latencies, RespWriter& writer) {
  const auto calls = static_cast<std::int64_t>(latencies.count());
  std::vector<std::pair<std::int64_t, std::int64_t>> buckets;
  for (std::int64_t bound_us = 1, seen = 0; seen < calls; bound_us *= 2) {
    const auto count = static_cast<std::int64_t>(latencies.count_up_to(bound_us * kMicrosecond));
    if (std::exchange(seen, count) != count) buckets.emplace_back(bound_us, count);
  }
  writer.map(2);
  writer.bulk("calls");
  writer.integer(calls);
  writer.bulk("histogram_usec");
  writer.map(buckets.size());
  for (const auto& [bound_us, count] : buckets) {
    writer.integer(bound_us);
    writer.integer(count);
  }
}

}  // namespace

std::string latency_percentiles(const ThreadPause& pause, const CommandInfo& command) {
  const std::optional<LatencyHistogram> latencies = latencies_of(pause, command);
  if (!latencies) return {};
  const auto in_us = [](Nanos time) { return static_cast<double>(time) / kMicrosecond; };
  std::array<char, 128> text{};
  std::snprintf(text.data(), text.size(), "p50=%.3f,p99=%.3f,p99.9=%.3f",
                in_us(latencies->percentile(50)), in_us(latencies->percentile(99)),
                in_us(latencies->percentile(99.9)));
  return text.data();
}

void write_latency_histograms(const ThreadPause& pause, redis::Arguments names,
                              RespWriter& writer) {
  std::vector<std::pair<std::string_view, LatencyHistogram>> found;
  for (const CommandInfo* command : all_commands()) {
    const auto names_it = [whole = command->name](std::string_view name) {
      return equals_ignoring_case(name, whole) ||
             equals_ignoring_case(name, whole.substr(0, whole.find('|')));
    };
    const std::optional<LatencyHistogram> latencies = latencies_of(pause, *command);
    if (latencies && (names.empty() || std::ranges::any_of(names, names_it))) {
      found.emplace_back(command->name, *latencies);
    }
  }
  writer.map(found.size());
  for (const auto& [name, latencies] : found) {
    writer.bulk(name);
    write_histogram(latencies, writer);
  }
}

}  // namespace annulus::proxy
