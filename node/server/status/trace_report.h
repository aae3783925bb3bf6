// Where recent batches have spent their time, and why the cores of one process have stalled. It is
// the answer to `GET /trace.json`, which `annulus trace` shows.
#pragma once

#include <array>
#include <cstdint>
#include <optional>
#include <string>
#include <vector>

namespace annulus::tools {

/// They are in the order of consensus::TracePart.
constexpr std::array kTracePartNames = {"batching",  "network", "log",   "vote",   "queue",
                                        "execution", "reply",   "retry", "unknown"};

struct StallReport {
  std::string place;  // a node, a client or a CPU
  std::string stage;  // It is empty if the stall was between the stages of a CPU.
  std::string cause;  // "worked", "faulted", "off_cpu", or for a client "held_for_" and a reason
  std::uint64_t ns = 0;
  double age_seconds = 0;
};

struct BatchTrace {
  double age_seconds = 0;
  bool is_unordered = false;  // It has held reads outside the order.
  std::uint32_t commands = 0;
  std::string client;
  std::string coordinator;
  std::string replica;
  std::string late_replica;  // It was to answer, and did not in time.
  std::uint64_t total_ns = 0;
  std::array<std::uint64_t, kTracePartNames.size()> parts_ns = {};  // They add up to the total.
  std::optional<StallReport> stall;  // the one that has delayed it the most
};

struct TraceReport {
  std::string cluster;
  std::string process;
  /// The median of the samples of ordered batches, and that of reads outside the order.
  std::vector<BatchTrace> typical = {};
  /// These two have the longest of each second, and the very longest comes first.
  std::vector<BatchTrace> slowest = {};
  std::vector<StallReport> stalls = {};
};

}  // namespace annulus::tools
