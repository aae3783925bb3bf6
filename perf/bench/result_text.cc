#include "perf/bench/result_text.h"

#include <algorithm>
#include <array>
#include <cmath>
#include <cstdio>
#include <string_view>

namespace annulus::bench {
namespace {

enum class FigureUnit : std::uint8_t {
  kCount,
  kTimes,
  kPercent,
  kNanos,
  kMicros,
  kMillis,
  kSeconds,
  kBytes,
  kBytesPerSecond,
  kMegabytesPerSecond,
  kPerSecond,
};

struct FigureName {
  std::string_view key;  // in Result::extra; a '*' matches any text
  FigureUnit unit;
  std::string_view words;  // A '*' stands for the matched text.
};

using enum FigureUnit;
/// The first entry that matches applies, and rows appear in this order.
constexpr FigureName kFigureNames[] = {
    // Throughput and comparisons
    {"per_second", kPerSecond, "throughput over all rounds"},
    {"commands_per_second", kPerSecond, "throughput over all rounds"},
    {"offered_per_second", kPerSecond, "offered load"},
    {"entries_scanned_per_second", kPerSecond, "entries scanned"},
    {"ratio", kTimes, "relative to Redis"},
    {"p99_us", kMicros, "p99 latency"},
    {"bytes_per_element", kBytes, "memory per element"},
    {"redis_bytes_per_element", kBytes, "memory per element in Redis"},
    {"times_kernel_udp", kTimes, "throughput, relative to kernel UDP"},
    {"ratio_to_*", kTimes, "relative to *"},
    {"ratio_of_*", kTimes, "*, relative to no compression"},
    {"throughput_to_*", kTimes, "throughput, relative to *"},
    {"throughput_ratio", kTimes, "throughput, relative to the baseline"},
    {"p99_ratio", kTimes, "p99 latency, relative to the baseline"},
    {"cost_percent", kPercent, "throughput lost"},
    {"backup_megabytes_per_second", kMegabytesPerSecond, "speed of the backup"},
    // Faults and restarts
    {"rounds", kCount, "rounds"},
    {"longest_gap_ms", kMillis, "gap in the replies, longest"},
    {"restart_gap_p50_ms", kMillis, "gap at a restart, median"},
    {"restart_gap_max_ms", kMillis, "gap at a restart, longest"},
    {"raise_gap_p50_ms", kMillis, "gap when the feature level rises, median"},
    {"raise_gap_max_ms", kMillis, "gap when the feature level rises, longest"},
    {"healthy_gap_max_ms", kMillis, "gap without a fault, longest"},
    {"port_ms", kMillis, "time until the port opens"},
    {"first_ms", kMillis, "time until the first command"},
    {"first_answer_ms", kMillis, "time until the first reply"},
    {"first_answer_ratio", kTimes, "  relative to Redis"},
    {"gamma", kTimes, "  relative to classic recovery"},
    {"first_after_port_ms", kMillis, "time from the open port to the first reply"},
    {"loaded_ms", kMillis, "time until everything is loaded"},
    {"loaded_to_classic", kTimes, "  relative to classic recovery"},
    {"full_speed_ms", kMillis, "time until full speed"},
    {"rounds_without_full_speed", kCount, "rounds that did not reach full speed"},
    {"bytes_from_*", kBytes, "loaded from *"},
    {"paper_first_ms", kMillis, "in the paper: time until the first command"},
    {"paper_loaded_ms", kMillis, "in the paper: time until everything is loaded"},
    {"errors", kCount, "error replies"},
    // Disks
    {"log_bytes_per_second", kBytesPerSecond, "written to the logs"},
    {"log_batches_a_group", kCount, "batches per write to the log"},
    {"seconds", kSeconds, "duration"},
    {"measured_s", kSeconds, "duration"},
    {"back_pressure_s", kSeconds, "time in which full logs held writes back"},
    {"checkpoints_of_a_replica", kCount, "checkpoints of one replica"},
    {"payload_bytes", kBytes, "keys and values sent"},
    {"bytes_written_per_payload_byte", kTimes, "written by a replica, relative to that"},
    {"resident_bytes", kBytes, "resident memory"},
    {"resident_growth_percent", kPercent, "  its growth since the first minute"},
    // Costs
    {"process_cpu_ns_per_command", kNanos, "CPU time per command, whole process"},
    {"ordering_cpu_ns_per_command", kNanos, "CPU time per command, ordering"},
    {"busiest_role_cpu_ns_per_command", kNanos, "CPU time per command, busiest role"},
    {"pack_ns_per_command", kNanos, "CPU time per command, compressing"},
    {"unpack_ns_per_command", kNanos, "CPU time per command, decompressing"},
    {"*_ns_per_command", kNanos, "CPU time per command, *"},
    {"ns_at_*_percent", kNanos, "CPU time per command, * % conflicts"},
    {"busiest_worker_ns", kNanos, "CPU time per command, busiest worker"},
    {"cycles", kCount, "CPU cycles per command"},
    {"upkeep_percent", kPercent, "CPU share of elections, heartbeats and repair"},
    {"wire_bytes_per_command", kBytes, "network traffic per command"},
    // The machine
    {"machine_stalls", kCount, "stalls of the machine"},
    {"machine_stall_max_ms", kMillis, "stall of the machine, longest"},
    {"machine_stall_max_us", kMicros, "stall of the machine, longest"},
    {"commands_during_stalls", kCount, "commands during stalls"},
    {"p50_with_stalls_us", kMicros, "latency including stalls, median"},
    {"p99_with_stalls_us", kMicros, "latency including stalls, p99"},
    {"p999_with_stalls_us", kMicros, "latency including stalls, p99.9"},
    // Any other figure ends in its unit, or is a count.
    {"*_per_second", kPerSecond, "*"},
    {"*_percent", kPercent, "*"},
    {"*_bytes", kBytes, "*"},
    {"*_ns", kNanos, "*"},
    {"*_us", kMicros, "*"},
    {"*_ms", kMillis, "*"},
    {"*", kCount, "*"},
};

bool matches_figure(std::string_view pattern, std::string_view key) {
  const std::size_t star = pattern.find('*');
  if (star == std::string_view::npos) return pattern == key;
  return key.size() >= pattern.size() && key.starts_with(pattern.substr(0, star)) &&
         key.ends_with(pattern.substr(star + 1));
}

std::string words_for(const FigureName& name, const std::string& key) {
  std::string words(name.words);
  const std::size_t star = words.find('*');
  if (star == std::string::npos) return words;
  std::string matched = key.substr(name.key.find('*'), key.size() + 1 - name.key.size());
  std::ranges::replace(matched, '_', ' ');
  return words.replace(star, 1, matched == "cpu time" ? "CPU time" : matched);
}

/// It has three significant digits, or more for a number above 1,000.
std::string significant_text(double number) {
  const double size = std::abs(number);
  if (size >= 99.95 || number == std::round(number)) return grouped_text(number);
  std::array<char, 32> text{};
  std::snprintf(text.data(), text.size(), "%.*f", size >= 9.995 ? 1 : size >= 0.1 ? 2 : 3, number);
  return text.data();
}

/// Each unit is a thousand times the one before.
std::string scaled_text(double number, const std::array<const char*, 4>& units) {
  std::size_t unit = 0;
  for (; unit + 1 < units.size() && std::abs(number) >= 999.5; ++unit) number /= 1e3;
  return significant_text(number) + " " + units[unit];
}

std::string figure_text(double number, FigureUnit unit) {
  constexpr std::array kTimeUnits = {"ns", "us", "ms", "s"};
  constexpr std::array kSizeUnits = {"B", "kB", "MB", "GB"};
  if (!std::isfinite(number)) return "not measured";
  switch (unit) {
    case kTimes:
      return significant_text(number) + " times";
    case kPercent:
      return significant_text(number) + " %";
    case kNanos:
      return scaled_text(number, kTimeUnits);
    case kMicros:
      return scaled_text(number * 1e3, kTimeUnits);
    case kMillis:
      return scaled_text(number * 1e6, kTimeUnits);
    case kSeconds:
      return significant_text(number) + " s";
    case kBytes:
      return scaled_text(number, kSizeUnits);
    case kBytesPerSecond:
    case kMegabytesPerSecond:
      return scaled_text(unit == kBytesPerSecond ? number : number * 1e6, kSizeUnits) + "/s";
    case kPerSecond:
      return grouped_text(number) + " per second";
    case kCount:
      break;
  }
  return significant_text(number);
}

std::string figure_row(std::string words, const std::string& value) {
  constexpr std::size_t kWordColumns = 52;
  words.resize(std::max(words.size() + 2, kWordColumns), ' ');
  return "  " + words + value + "\n";
}

/// The lowest and the highest value of the rounds share the row of their median.
bool is_end_of_range(const Result& result, const std::string& key) {
  return (key.ends_with("_least") || key.ends_with("_most")) &&
         result.extra.contains(key.substr(0, key.rfind('_')));
}

std::string range_text(const Result& result, const std::string& key, FigureUnit unit) {
  const auto least = result.extra.find(key + "_least");
  const auto most = result.extra.find(key + "_most");
  if (least == result.extra.end()) return "";
  const std::string lowest = figure_text(least->second, unit);
  if (most == result.extra.end()) return " (lowest " + lowest + ")";
  if (least->second == most->second) return "";
  return " (" + lowest + " to " + figure_text(most->second, unit) + ")";
}

std::string extra_rows(const Result& result) {
  std::multimap<const FigureName*, std::string> rows;
  for (const auto& [key, value] : result.extra) {
    if (is_end_of_range(result, key)) continue;
    const std::string& wanted = key;
    const FigureName* const name = std::ranges::find_if(
        kFigureNames, [&](const FigureName& each) { return matches_figure(each.key, wanted); });
    rows.emplace(name, figure_row(words_for(*name, key), figure_text(value, name->unit) +
                                                             range_text(result, key, name->unit)));
  }
  std::string text;
  for (const auto& row : rows) text += row.second;
  return text;
}

}  // namespace

std::string grouped_text(double number) {
  std::string text = std::to_string(std::llround(std::abs(number)));
  for (std::size_t end = text.size(); end > 3; end -= 3) text.insert(end - 3, ",");
  return number <= -0.5 ? "-" + text : text;
}

std::string result_text(const Result& result) {
  std::string text = result.experiment + ": " + result.label + "\n";
  if (result.unit.find("/s") != std::string::npos) {
    text += figure_row("throughput", grouped_text(result.per_second) + " " + result.unit);
  }
  if (result.has_latency) {
    text += figure_row("latency, median", figure_text(result.latency.p50_us, kMicros));
    text += figure_row("latency, p99", figure_text(result.latency.p99_us, kMicros));
    text += figure_row("latency, p99.9", figure_text(result.latency.p999_us, kMicros));
    text += figure_row("latency, longest", figure_text(result.latency.max_us, kMicros));
  }
  double sum_ns = 0;
  for (const auto& [stage, ns] : result.cpu_ns_per_command) {
    text += figure_row("CPU time per command, " + stage, figure_text(ns, kNanos));
    sum_ns += ns;
  }
  if (result.cpu_ns_per_command.size() > 1) {
    text += figure_row("CPU time per command, sum of these", figure_text(sum_ns, kNanos));
  }
  text += extra_rows(result);
  if (result.hashes_compared) {
    text += figure_row("the replicas' states are equal", result.state_hashes_equal ? "yes" : "NO");
  }
  return text;
}

}  // namespace annulus::bench
