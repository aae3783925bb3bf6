// Takes the hints that services raise on one worker, and passes those that a client wants to the
// network stage. Only the batch's replier does so. The worker's core owns it.
#pragma once

#include <cstdint>
#include <vector>

#include "consensus/learner/hint_board.h"
#include "statemachine/service.h"

namespace annulus::statemachine {

class HintWriter final : public HintSink {
 public:
  HintWriter(consensus::HintBoard& board, std::uint32_t worker) : board_(board), worker_(worker) {}

  /// Begins the commands of a batch. A replica that only races passes on no hint.
  void begin(bool replying, std::uint64_t position, bool is_raced = false) {
    position_ = position;
    is_active_ = (replying || is_raced) && board_.has_listeners();
    is_raced_ = is_raced;
    has_last_ = has_withheld_ = false;
  }
  /// Whether a raced command since begin() has raised a hint that a client wants.
  bool has_withheld() const { return has_withheld_; }
  /// Null while hints would go nowhere.
  HintSink* sink() { return is_active_ ? this : nullptr; }
  /// For commands that are not decided yet: topics are appended to `held`, until that is null.
  void hold_in(std::vector<std::uint64_t>* held) { held_ = held; }

  void raise(std::uint64_t topic) override {
    if (!is_active_ || !board_.is_wanted(topic)) return;
    if (held_ != nullptr) return held_->push_back(topic);
    has_withheld_ = is_raced_;
    if (is_raced_) return;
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
  bool is_raced_ = false;
  bool has_withheld_ = false;
  bool has_last_ = false;
  std::uint64_t last_ = 0;
  std::uint64_t position_ = 0;
  std::vector<std::uint64_t>* held_ = nullptr;
};

}  // namespace annulus::statemachine
