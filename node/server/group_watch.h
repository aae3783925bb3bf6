// Asks the other servers of a divided cluster about their groups, for a server's status page. It
// asks only while somebody reads the page, on a thread of its own. Only the main thread calls it.
#pragma once

#include <chrono>
#include <future>
#include <optional>
#include <thread>

#include "node/config.h"
#include "node/server/status/cluster_report.h"

namespace annulus::tools {

class GroupWatch {
 public:
  /// `config` outlives it.
  explicit GroupWatch(const Config& config) : config_(config) {}
  GroupWatch(const GroupWatch&) = delete;
  GroupWatch& operator=(const GroupWatch&) = delete;
  ~GroupWatch();

  /// Returns the latest summary, and has it renewed. It never waits, so the result is
  /// empty unless there was another call a few seconds before.
  std::optional<GroupSummary> summary();

 private:
  using Clock = std::chrono::steady_clock;

  const Config& config_;
  std::thread thread_;
  std::future<GroupSummary> answer_;
  Clock::time_point asked_at_;
  std::optional<GroupSummary> summary_;
};

}  // namespace annulus::tools
