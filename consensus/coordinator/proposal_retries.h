// Deals with proposals that stay undecided. It first pulls the votes from the last acceptor of the
// ring. After that it has the proposals repeated, unless the link is still delivering them. When
// ten retries have not helped, the ResignPolicy says whether to go on. The coordinator owns it.
#pragma once

#include <algorithm>
#include <cstdint>
#include <optional>

#include "consensus/coordinator/coordinator_types.h"
#include "consensus/coordinator/resign_policy.h"
#include "consensus/coordinator/term.h"
#include "consensus/effects.h"

namespace annulus::consensus {

class ProposalRetries {
 public:
  enum class Step : std::uint8_t { kWait, kRepeat, kResign };

  /// The arguments outlive it.
  ProposalRetries(const Configuration& configuration, const Term& term, TermTimer& timer,
                  ResignPolicy& policy, CoordinatorCounters& counters)
      : configuration_(configuration),
        term_(term),
        timer_(timer),
        policy_(policy),
        counters_(counters) {}

  void begin_term();
  /// Starts the timeout anew. Call it whenever another instance becomes the oldest undecided one.
  void restart(Nanos now);
  /// A proposal was decided after `delay`.
  void on_decided(Nanos delay) {
    vote_delay_ += (std::min({delay, 8 * vote_delay_, kStandstill}) - vote_delay_) / 64;
  }
  /// The running mean of those delays. Slow disks and busy hosts raise it.
  Nanos vote_delay() const { return vote_delay_; }

  /// Returns what the coordinator has to do about its undecided proposals. It may pull votes.
  Step tick(const Route& route, const dataplane::LinkState& link, Nanos now, Effects& effects);
  /// After kRepeat, returns the instances to send again, as far as the link and the effects have
  /// room for them. Call it again in later turns for the rest.
  std::optional<Instance> next_repeat(const dataplane::LinkState& link, Nanos now,
                                      const Effects& effects);

 private:
  void pull_votes(const Route& route, Effects& effects);

  const Configuration& configuration_;
  const Term& term_;
  TermTimer& timer_;
  ResignPolicy& policy_;
  CoordinatorCounters& counters_;
  Nanos retry_at_ = kNever;
  std::uint32_t retries_ = 0;
  Nanos repeated_at_ = 0;
  Instance repeat_next_{};  // The proposals in this range wait to be repeated.
  Instance repeat_below_{};
  Nanos vote_delay_ = kMillisecond;
};

}  // namespace annulus::consensus
