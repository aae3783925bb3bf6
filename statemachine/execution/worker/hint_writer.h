// Takes the hints that services raise on one worker, and passes those that a client wants to the
// network stage. Only the replica that answers a batch does so. The worker's core owns it.
#pragma once

#include <cstdint>
#include <vector>

#include "consensus/learner/hint_board.h"
#include "statemachine/service.h"

namespace annulus::statemachine {

class HintWriter final : public HintSink {
 public:
  HintWriter(consensus::HintBoard& board, std::uint32_t worker) : board_(board), worker_(worker) {}

  /// Begins the commands of a batch.
  void begin(bool replying, std::uint64_t position) {
    position_ = position;
    is_active_ = replying && board_.has_listeners();
    has_last_ = false;
  }
  /// Null while hints would go nowhere.
  HintSink* sink() { return is_active_ ? this : nullptr; }
  /// For commands that are not decided yet: topics are appended to `held`, until that is null.
  void hold_in(std::vector<std::uint64_t>* held) { held_ = held; }

  void raise(std::uint64_t topic) override {
    if (!is_active_ || !board_.is_wanted(topic)) return;
    if (held_ != nullptr) return held_->push_back(topic);
    // Whatever a client does upon the first hint comes after the whole batch.
    if (has_last_ && topic == last_) return;
    has_last_ = true;
    last_ = topic;
    // A batch that waited for a load has a position beyond the ring's, which must not keep the
    // replies to all later batches from the local rings.
    if (position_ >> 62U == 0) board_.note_batch(position_);
    board_.raise(worker_, topic);
  }

 private:
  consensus::HintBoard& board_;
  const std::uint32_t worker_;
  bool is_active_ = false;
  bool has_last_ = false;
  std::uint64_t last_ = 0;
  std::uint64_t position_ = 0;
  std::vector<std::uint64_t>* held_ = nullptr;
};

}  // namespace annulus::statemachine
