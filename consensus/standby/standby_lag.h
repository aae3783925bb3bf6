// Finds the time up to which a standby has everything that was decided. It uses only the standby's
// own clock: an answer covers all that its acceptor knew when the question was sent. Pure.
#pragma once

#include <array>
#include <optional>

#include "consensus/types.h"
#include "dataplane/clock.h"

namespace annulus::consensus {

class StandbyLag {
 public:
  /// A majority of the acceptors has said that nothing from `below` on was decided at `time`.
  void note(Nanos time, Instance below) {
    // A full queue loses its newest mark, which can only make the lag seem longer.
    if (next_ - first_ == marks_.size()) --next_;
    marks_[next_++ % marks_.size()] = {time, below};
  }
  void on_delivered(Instance below) {
    for (; first_ != next_ && marks_[first_ % marks_.size()].below <= below; ++first_) {
      complete_at_ = marks_[first_ % marks_.size()].time;
    }
  }
  /// It is empty until the standby has caught up once.
  std::optional<Nanos> complete_at() const { return complete_at_; }

 private:
  struct Mark {
    Nanos time = 0;
    Instance below{};
  };

  std::array<Mark, 64> marks_{};
  std::uint64_t first_ = 0;
  std::uint64_t next_ = 0;
  std::optional<Nanos> complete_at_;
};

}  // namespace annulus::consensus
