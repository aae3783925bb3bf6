// Counts the work of the key-value store where it is done, so that a script can be charged for the
// commands that it calls. The unit is roughly one machine instruction. All replicas must count the
// same, so a charge may depend on keys, values and arguments, but never on how they lie in memory.
// Changing a charge needs a new feature level. perf/script_prices/ compares them with real costs.
#pragma once

#include <algorithm>
#include <bit>
#include <cstdint>

namespace annulus::statemachine::kv {

/// A script sets this to its budget, and ends when it is negative. Between scripts only
/// its changes have a meaning. With the default TLS model, every use in position-independent code
/// would count as a call, and make the compiler save registers around it.
[[gnu::tls_model("initial-exec")]] inline thread_local constinit std::int64_t work_left = 0;

inline void count_work(std::uint64_t work) { work_left -= static_cast<std::int64_t>(work); }

/// For bytes that are read or written. It leaves room for one simple pass over them by the caller.
inline void count_bytes(std::uint64_t bytes) { count_work(4 * bytes); }

/// For sorting, or for searching a tree once for each element. `bytes` is their total size.
inline void count_sorting(std::uint64_t elements, std::uint64_t bytes = 0) {
  count_work((32 * elements + bytes / 4) * std::bit_width(elements));
}

/// For looking at all buckets of a segment, however few entries it has.
constexpr std::uint64_t kSegmentWalkWork = 20'000;

/// Conversions between text and floating-point numbers compute with as many digits as the text has,
/// and as the exponent needs.
constexpr std::uint64_t number_parse_work(std::uint64_t bytes) { return 600 + 40 * bytes; }
constexpr std::uint64_t number_format_work(double number) {
  const std::uint64_t exponent = std::bit_cast<std::uint64_t>(number) >> 52U & 0x7ffU;
  const std::uint64_t distance =
      std::max<std::uint64_t>(exponent, 1'023) - std::min<std::uint64_t>(exponent, 1'023);
  return 1'200 + (number == 0 ? 0 : 6 * distance);
}

}  // namespace annulus::statemachine::kv
