// A proxy's view of the cluster's clock, by which keys expire. It runs at the pace of the machine's
// steady clock and never goes back. The machine's calendar clock may correct it by a little; a
// large jump is not followed, because it would expire keys early, and is reported as skew.
#pragma once

#include <array>
#include <cstdint>

#include "services/kv/kv_codec.h"

namespace annulus::proxy {

/// A reading of this machine's clocks, in ms.
struct Clocks {
  std::int64_t calendar = 0;  // since 1970; operators and NTP may set it
  std::int64_t steady = 0;    // since some time; it includes suspension
  static Clocks read();
};

class ClusterTime {
 public:
  /// Clocks that are further apart than this disagree.
  static constexpr std::int64_t kToleranceMs = 10'000;
  /// Replicas answer in turn, so this many answers give the clocks of several machines.
  static constexpr std::uint32_t kWitnesses = 3;

  /// False until kWitnesses answers were learned. Nothing tells a wrong clock at start from a long
  /// downtime but the clocks of other machines.
  bool known() const { return answers_ >= kWitnesses; }
  /// The time on the ordered clock, or 0 while it is not known().
  std::int64_t now_ms(const Clocks& clocks = Clocks::read());
  /// The ordered clock minus calendar time.
  std::int64_t offset_ms() const { return offset_ms_; }
  void set_offset(std::int64_t offset_ms) { offset_ms_ = offset_ms; }

  /// The ordered clock has reached at least this time.
  void learn(std::int64_t ordered_ms, const Clocks& clocks = Clocks::read());
  /// Takes a replica's answer, which was `delay_ms` on its way at most.
  void learn(const statemachine::kv::KvStatus& status, std::int64_t delay_ms,
             const Clocks& clocks = Clocks::read());

  /// By how much this machine's calendar clock is ahead of the cluster's, or 0 if they agree.
  std::int64_t skew_ms(const Clocks& clocks = Clocks::read());
  /// True if there is skew, and all the replicas that answered last side with this machine.
  bool cluster_is_wrong(const Clocks& clocks = Clocks::read());
  /// The offset with which the cluster's calendar time would be this machine's.
  std::int64_t offset_to_machine(const Clocks& clocks = Clocks::read()) {
    return now_ms(clocks) - clocks.calendar;
  }

 private:
  // Times are kept as their distance from the steady clock, so that they run on with it.
  std::int64_t ordered_base_ = INT64_MIN / 2;
  std::array<std::int64_t, kWitnesses> witness_bases_{};
  std::uint64_t answers_ = 0;
  std::int64_t offset_ms_ = 0;
};

}  // namespace annulus::proxy
