// Keeps the BuildHistory of a continuous backup. It asks the replicas for their builds on a thread
// of its own, because a silent node delays the answers. The recorder owns it.
#pragma once

#include <atomic>
#include <optional>
#include <string>
#include <thread>

#include "node/config.h"
#include "tools/cli/replay/build_history.h"

namespace annulus::tools {

class BuildWatch {
 public:
  /// `recorded` is the last instance in the directory's log, if that has any.
  BuildWatch(Config config, std::string directory, std::optional<consensus::Instance> recorded)
      : config_(std::move(config)), directory_(std::move(directory)), passed_(recorded) {}
  BuildWatch(const BuildWatch&) = delete;
  BuildWatch& operator=(const BuildWatch&) = delete;
  /// Asks once more, so that the history covers all that has been recorded.
  ~BuildWatch();

  Status start();
  /// Returns BuildHistory::last_change().
  consensus::Instance last_change() const { return last_change_.load(std::memory_order_relaxed); }

 private:
  void run();
  void observe();
  void store();

  // These two publish nothing.
  std::atomic<bool> is_stopping_{false};
  std::atomic<consensus::Instance> last_change_{};
  std::thread thread_;

  // Only the thread uses these.
  Config config_;
  const std::string directory_;
  std::optional<consensus::Instance> passed_;  // by all replicas when they last answered
  BuildHistory history_;
  BuildHistory stored_;
  bool has_warned_ = false;
};

}  // namespace annulus::tools
