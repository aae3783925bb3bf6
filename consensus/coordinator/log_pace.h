// Has proposals slow down as the log fills, so that replicas have the time to write their state to
// disk, which makes room (log_retention.h). Without it a load that is faster than that would run
// into a full log, and be answered by errors instead of a little later.
//
// Rules:
// - Replicas that keep step with the log (recovery/store/checkpointer.h) leave its last fifth
// alone.
//   That fifth is shared out over the time that making room has lately taken, and so the log
//   does not run full.
// - Where they have fallen far behind, the same goes for its second half, until they keep step.
// - If no room is made for several times as long, nobody is to wait any more: perhaps no replica
//   has a disk.
//
// What counts is the room that the log says it has: how much a value takes of it depends on what
// it is written with.
#pragma once

#include <algorithm>
#include <cstdint>
#include <utility>

#include "consensus/acceptor/log.h"
#include "consensus/types.h"

namespace annulus::consensus {

class LogPace {
 public:
  /// With each turn. `trimmed_below`: where the log begins; it rises as room is made.
  void update(const LogProgress& progress, Instance trimmed_below, Nanos now) {
    const Nanos passed = std::min(now - std::exchange(at_, now), kAtOnce);
    if (trimmed_below != trimmed_below_) {
      if (wanted_since_ != 0) took_ = std::max(now - wanted_since_, took_ - took_ / 8);
      took_ = std::clamp(took_, kTookMin, kTookMax);
      trimmed_below_ = trimmed_below;
      wanted_since_ = 0;
      behind_ = std::exchange(fullest_, 0) >= (behind_ ? kInStep : kFarBehind);
    } else {
      fullest_ = std::max(fullest_, progress.full);
    }
    if (progress.full >= kWanted && wanted_since_ == 0) wanted_since_ = now;
    const Nanos waited = wanted_since_ == 0 ? 0 : now - wanted_since_;
    short_ = progress.full >= kShort;
    const bool tight = progress.full >= kTight;
    paced_ = (behind_ ? short_ : tight) && waited < kHope * took_;
    in_vain_ = short_ && waited >= (tight ? kLate : kHope) * took_;
    room_ = static_cast<std::int64_t>(progress.space);
    const double share =
        static_cast<double>(room_) / static_cast<double>(std::max(took_, waited / 2));
    if (!paced_) kept_ = 0;  // nobody waits later for what was taken freely
    kept_ = std::max(kept_ - static_cast<std::int64_t>(share * static_cast<double>(passed)),
                     room_ - static_cast<std::int64_t>(share * static_cast<double>(kAtOnce)));
  }

  std::uint64_t room() const { return room_ > 0 ? static_cast<std::uint64_t>(room_) : 0; }
  /// Half of the log is used, and more room is wanted.
  bool short_of_room() const { return short_; }
  /// Nobody made any for longer than that has lately taken, though there is some left.
  bool in_vain() const { return in_vain_; }

  /// Whether a command may be proposed now; otherwise it is asked again in a while.
  bool allows() const { return !paced_ || room_ > kept_; }
  /// Until update() says what it really took.
  void spend(std::uint32_t bytes) { room_ -= bytes; }
  static constexpr Nanos kAgain = 200 * kMicrosecond;

 private:
  static constexpr std::uint32_t kWanted = 20;  // percent: replicas are asked to write their state
  static constexpr std::uint32_t kShort = 50;
  static constexpr std::uint32_t kInStep = 70;
  static constexpr std::uint32_t kTight = 80;
  static constexpr std::uint32_t kFarBehind = 90;
  static constexpr Nanos kHope = 8;
  static constexpr Nanos kLate = 3;
  static constexpr Nanos kTookMin = 250 * kMillisecond;
  static constexpr Nanos kTookMax = 60 * kSecond;
  static constexpr Nanos kAtOnce = 20 * kMillisecond;  // what was not used is lost after that

  bool short_ = false;
  bool paced_ = false;
  bool in_vain_ = false;
  bool behind_ = false;
  std::uint32_t fullest_ = 0;  // percent, since room was made
  std::int64_t room_ = 0;      // bytes of the log
  std::int64_t kept_ = 0;      // of them, for later
  Instance trimmed_below_{};
  Nanos at_ = 0;
  Nanos wanted_since_ = 0;
  Nanos took_ = kSecond;
};

}  // namespace annulus::consensus
