// Asks the other servers of a divided cluster about their groups, for a server's status page. It
// asks only while somebody reads the page, on a thread of its own. Only the main thread calls it.
#pragma once

#include <chrono>
#include <future>
#include <string>
#include <thread>

#include "node/config.h"

namespace annulus::tools {

class GroupWatch {
 public:
  /// `config` outlives it.
  explicit GroupWatch(const Config& config) : config_(config) {}
  GroupWatch(const GroupWatch&) = delete;
  GroupWatch& operator=(const GroupWatch&) = delete;
  ~GroupWatch();

  /// Returns the JSON of summarize_groups(), and has it renewed. It never waits, so the result is
  /// empty unless there was another call a few seconds before.
  std::string summary();

 private:
  using Clock = std::chrono::steady_clock;

  const Config& config_;
  std::thread thread_;
  std::future<std::string> answer_;
  Clock::time_point asked_at_;
  std::string summary_;
};

}  // namespace annulus::tools
