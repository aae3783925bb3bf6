// Whether the cluster executes redis::kRedisLevel yet. A proxy must send nothing of that level
// before, so it asks with a read that is malformed below it. It asks only while a command needs the
// answer, and never again once the level is reached, because levels only rise.
#pragma once

#include <cstdint>
#include <string_view>

#include "dataplane/clock.h"
#include "statemachine/batch.h"

namespace annulus::proxy {

constexpr std::string_view kUpgradeNeeded =
    "ERR this needs feature level 2, and the cluster is at level 1: run `annulus cluster upgrade` "
    "once all nodes have this release";

class ClusterLevel {
 public:
  /// The probe has this tag, which no slot and no other command has.
  static constexpr std::uint64_t kTag = std::uint64_t{16} << 32 | UINT32_MAX;

  bool is_reached() const { return is_reached_; }
  /// Returns whether the cluster is known to be below the level. If not, a probe is sent, and the
  /// caller asks again later.
  bool is_known_below(Nanos now) {
    is_wanted_ |= now >= below_until_;
    return now < below_until_;
  }

  /// The probe goes to all partitions, and has the first status among theirs that is an error.
  bool wants_probe() const { return is_wanted_ && !is_probing_; }
  void on_probe_sent() { is_probing_ = true; }
  void on_probe_answered(statemachine::CommandStatus status, Nanos now) {
    is_probing_ = is_wanted_ = false;
    is_reached_ = status == statemachine::CommandStatus::kOk;
    if (status == statemachine::CommandStatus::kMalformed) below_until_ = now + kTrustedFor;
  }

 private:
  /// For this long an answer that the level is not reached is used without asking again.
  static constexpr Nanos kTrustedFor = 500 * kMillisecond;

  bool is_reached_ = false;
  bool is_wanted_ = false;
  bool is_probing_ = false;
  Nanos below_until_ = INT64_MIN;
};

}  // namespace annulus::proxy
