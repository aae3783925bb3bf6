// Numbers the writes that an acceptor gives to its log, and tracks which of them are durable.
// Accepts queue here until they are, because their votes must not be cast earlier (T5).
#pragma once

#include <algorithm>
#include <cstdint>
#include <vector>

#include "consensus/acceptor/log.h"

namespace annulus::consensus {

class WriteTracker {
 public:
  struct Accept {
    Instance instance{};
    std::uint64_t number = 0;
  };

  /// `writes_max` may be outstanding at once. It is a power of two, or 0 without a log.
  explicit WriteTracker(std::uint32_t writes_max) : queue_(writes_max) {}

  // Each of these returns the number of a new write.
  std::uint64_t add() { return ++last_; }
  std::uint64_t add_promise() { return promise_ = add(); }
  std::uint64_t add_value(const Value& value) {
    space_ -= std::min(space_, log_cost(value.bytes));
    return add();
  }
  std::uint64_t add_accept(Instance instance, const Value& value) {
    queue_[tail_++ & (queue_.size() - 1)] = {instance, add_value(value)};
    return last_;
  }
  void on_progress(const LogProgress& progress) {
    durable_ = std::max(durable_, progress.durable);
    space_ = progress.space;
    flush_time_ = progress.flush_time;
  }

  /// The oldest queued accept if it is durable, or else null.
  const Accept* durable_accept() const {
    if (head_ == tail_) return nullptr;
    const Accept& oldest = queue_[head_ & (queue_.size() - 1)];
    return is_durable(oldest.number) ? &oldest : nullptr;
  }
  /// Whether an accept of an instance before `below` is still being written.
  bool writes_accept_below(Instance below) const {
    for (std::uint64_t i = head_; i != tail_; ++i) {
      const Accept& accept = queue_[i & (queue_.size() - 1)];
      if (accept.instance < below && !is_durable(accept.number)) return true;
    }
    return false;
  }
  void pop_accept() { ++head_; }
  void drop_accepts() { head_ = tail_; }

  std::uint64_t last() const { return last_; }
  std::uint64_t durable() const { return durable_; }
  bool is_durable(std::uint64_t number) const { return number <= durable_; }
  bool promise_durable() const { return is_durable(promise_); }
  /// How long the last completed write took.
  Nanos flush_time() const { return flush_time_; }
  /// Whether every write is durable, and every vote has been cast.
  bool idle() const { return last_ == durable_ && head_ == tail_; }
  bool has_space(const Value& value) const { return space_ >= log_cost(value.bytes); }
  /// Whether another accept would exceed `writes_max`. It may need a write for a promise, too.
  bool busy() const { return std::max(last_ - durable_, tail_ - head_) + 2 > queue_.size(); }

 private:
  std::uint64_t last_ = 0;
  std::uint64_t durable_ = 0;
  std::uint64_t promise_ = 0;  // the last write of a promise or a configuration
  std::uint64_t space_ = 0;    // bytes that the log still takes
  Nanos flush_time_ = 0;
  std::vector<Accept> queue_;  // a ring
  std::uint64_t head_ = 0;
  std::uint64_t tail_ = 0;
};

}  // namespace annulus::consensus
