// The few causes that have taken the most time, such as the commands for which all workers wait, or
// those that overload a replica. Any thread may use it, and one that adds to it never waits.
#pragma once

#include <array>
#include <cstdint>
#include <string>
#include <vector>

#include "dataplane/counters.h"
#include "dataplane/lock_free/seqlock.h"

namespace annulus::statemachine {

struct Cause {
  std::string text;  // It has no keys or values.
  std::uint64_t commands = 0;
  std::uint64_t nanoseconds = 0;
};

/// Clients choose the names of functions, which must not break a terminal, JSON or a line of INFO.
std::string printable_cause(std::string text);

class CauseTable {
 public:
  static constexpr std::size_t kCausesMax = 16;

  /// Adds to the cause with that text. It is left out while another thread adds to the table.
  void add(const Cause& cause);
  /// The worst comes first.
  std::vector<Cause> snapshot() const;
  /// Exports the table as the causes of the node's overload; see wait_gauge_names.h.
  void add_overload_gauges(dataplane::Registry& registry, const std::string& node) const;

 private:
  using Text = std::array<char, 192>;  // padded with zeros; a longer text is cut
  struct Row {
    Text text{};
    std::uint64_t commands = 0;
    std::uint64_t nanoseconds = 0;
  };
  struct Table {
    std::array<Row, kCausesMax> rows{};
    std::size_t count = 0;
    std::uint64_t nanoseconds = 0;  // of all causes, also those that have left the table
  };

  dataplane::Seqlock<Table> table_;
};

}  // namespace annulus::statemachine
