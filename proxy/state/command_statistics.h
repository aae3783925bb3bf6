// The figures of one thread that INFO reports and CONFIG RESETSTAT resets. The proxy's counters are
// metrics that must never fall, so a reset only remembers where they stood.
#pragma once

#include <array>
#include <cstdint>
#include <memory>
#include <vector>

#include "dataplane/clock.h"
#include "proxy/protocol/commands/command_table.h"
#include "proxy/protocol/resp/error_counts.h"
#include "proxy/state/counters.h"
#include "proxy/state/hit_counts.h"
#include "proxy/state/latency_histogram.h"

namespace annulus::proxy {

class CommandStatistics {
 public:
  static constexpr std::size_t kRowBits = 11;
  static constexpr std::size_t kRows = std::size_t{1} << kRowBits;

  struct Row {
    const CommandInfo* command = nullptr;
    std::uint64_t calls = 0;
    Nanos waited = 0;            // for the cluster, by all calls together
    std::uint64_t rejected = 0;  // refused before execution; these are not among the calls
    std::uint64_t failed = 0;    // calls that were answered with an error
    std::unique_ptr<LatencyHistogram> latencies{};  // null until the first call
  };

  /// `counters` outlives this.
  explicit CommandStatistics(const dataplane::Counters<ProxyCounter>& counters);

  void count_call(const CommandInfo& command, Nanos waited, bool failed) {
    Row& row = rows_[index_of(command)];
    if (row.calls++ == 0) [[unlikely]] {
      add_histogram(row);
    }
    row.latencies->add(waited);
    row.waited += waited;
    row.failed += failed ? 1 : 0;
  }
  void count_rejected(const CommandInfo& command) { ++rows_[index_of(command)].rejected; }
  /// The last command that was given to the cluster is not that of a client.
  void discount_replicated_command() {
    ++at_reset_[static_cast<std::size_t>(ProxyCounter::kCommandsReplicated)];
  }
  /// To be called at least about once a second, for commands_per_second().
  void sample(Nanos now);
  void reset();

  const Row& row(const CommandInfo& command) const { return rows_[index_of(command)]; }
  HitCounts& hit_counts() { return hit_counts_; }
  ErrorCounts& errors() { return errors_; }
  const ErrorCounts& errors() const { return errors_; }
  /// By how much a counter has grown since the last reset.
  std::uint64_t since_reset(ProxyCounter counter) const;
  /// Returns how many commands the thread has taken since it started.
  std::uint64_t commands() const {
    return counters_[ProxyCounter::kCommandsLocal].get() +
           counters_[ProxyCounter::kCommandsReplicated].get();
  }
  /// The mean of the last one to two seconds.
  std::uint64_t commands_per_second(Nanos now) const;

  /// Returns the place of the command's row, or the free place where it belongs.
  std::size_t index_of(const CommandInfo& command) const {
    const auto address = reinterpret_cast<std::uintptr_t>(&command);
    std::size_t index = (address * 0x9e3779b97f4a7c15ull) >> (64 - kRowBits);
    while (rows_[index].command != &command && rows_[index].command != nullptr) {
      index = (index + 1) % kRows;
    }
    return index;
  }

 private:
  struct Sample {
    Nanos at = kNever;
    std::uint64_t commands = 0;
  };

  static void add_histogram(Row& row);

  const dataplane::Counters<ProxyCounter>& counters_;
  std::vector<Row> rows_;  // a hash table of all commands, by their address
  HitCounts hit_counts_;
  ErrorCounts errors_;
  std::array<std::uint64_t, static_cast<std::size_t>(ProxyCounter::kCount)> at_reset_{};
  Sample older_;
  Sample newer_;
};

}  // namespace annulus::proxy
