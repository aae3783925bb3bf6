// Gives the rings between emulated cores their times. A turn runs whole at its beginning, so what
// it has published is taken back when it returns, and appears when the turn would have reached it.
#pragma once

#include <algorithm>
#include <cstdint>
#include <span>
#include <vector>

#include "dataplane/published_index.h"
#include "perf/bench/emulation/turn_timer.h"

namespace annulus::bench {

class DelayedIndices final : private dataplane::PublishedIndex::Delayer {
 public:
  struct Publication {
    dataplane::PublishedIndex* index = nullptr;
    std::uint64_t before = 0;
    std::uint64_t value = 0;
    std::uint64_t cycles = 0;  // since the turn began
  };

  explicit DelayedIndices(TurnTimer& timer) : timer_(timer) {}

  /// Notes what one stage publishes. Its core has spent `cycles` on earlier stages in this turn.
  void begin_stage(std::uint64_t cycles) {
    stage_begins_at_ = cycles;
    dataplane::PublishedIndex::delayer = this;
  }
  void end_stage() { dataplane::PublishedIndex::delayer = nullptr; }
  /// Takes back what the turn has published, and calls `schedule` for each publication in order.
  template <typename Schedule>
  void end_turn(const Schedule& schedule) {
    for (auto last = of_turn_.rbegin(); last != of_turn_.rend(); ++last) {
      overwrite(*last->index, last->before);
    }
    std::ranges::for_each(of_turn_, schedule);
    of_turn_.clear();
  }
  /// Several cores take turns at filling the inbox of a port, so a later value may come first.
  static void reveal(dataplane::PublishedIndex& index, std::uint64_t value) {
    overwrite(index, std::max(index.load(), value));
  }

 private:
  void on_publish(dataplane::PublishedIndex& index, std::uint64_t value) override {
    of_turn_.push_back({&index, index.load(), value, stage_begins_at_ + timer_.elapsed()});
  }

  TurnTimer& timer_;
  std::uint64_t stage_begins_at_ = 0;
  std::vector<Publication> of_turn_;
};

}  // namespace annulus::bench
