// Notices when a replica that has started has executed what the cluster had decided by then. Being
// near the end of the order is not enough: one of the remaining instances may be a merge of
// partitions, for which the replica needs a peer's state.
#pragma once

#include <cstdint>
#include <optional>

namespace annulus::tools {

class ReplayWatch {
 public:
  struct Progress {
    std::uint64_t decided = 0;
    std::uint64_t delivered = 0;
    std::uint64_t executed = 0;  // the last instance that had commands for this replica
    std::uint64_t deliveries_waiting = 0;
  };

  /// Call it at intervals, from the time at which the replica knows a coordinator.
  void note(const Progress& progress) {
    if (!end_) end_ = progress.decided;
    // The last instances may have no commands. An empty queue must be seen twice, because the
    // replica reports a missing state a moment after it has taken the merge from the queue.
    const bool is_drained = progress.delivered >= *end_ && progress.deliveries_waiting == 0;
    is_done_ = is_done_ || progress.executed >= *end_ || (is_drained && was_drained_);
    was_drained_ = is_drained;
  }

  bool is_done() const { return is_done_; }

 private:
  std::optional<std::uint64_t> end_;
  bool was_drained_ = false;
  bool is_done_ = false;
};

}  // namespace annulus::tools
