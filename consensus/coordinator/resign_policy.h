// Decides when a coordinator that makes no progress resigns. The others may still hear it, and then
// they elect a successor only once it is silent. But a successor does no better if a majority's
// disks are slow or full, and each new ballot takes space in the logs. In those cases the
// coordinator keeps leading for a while. It owns this class, and safety does not depend on it.
#pragma once

#include <array>
#include <cstdint>

#include "consensus/coordinator/term.h"

namespace annulus::consensus {

class ResignPolicy {
 public:
  struct Options {
    bool has_log = false;
    Nanos replica_gone = 0;  // as in CoordinatorOptions
  };

  /// All arguments but the options outlive it.
  ResignPolicy(const Configuration& configuration, const Term& term, const TermTimer& timer,
               const Options& options)
      : configuration_(configuration), term_(term), timer_(timer), options_(options) {}

  void begin_term();
  /// Takes RollCall::present(): the acceptors that are heard, whether or not they vote.
  void set_present(AcceptorSet present) { present_ = present; }
  AcceptorSet present() const { return present_; }
  /// An acceptor has refused a proposal, because its log is full.
  void on_refusal(std::uint32_t acceptor, Nanos now) { refused_at_[acceptor] = timer_.awake(now); }
  /// The acceptors that have done so lately.
  AcceptorSet refusing(Nanos now) const;
  /// Whether a majority is heard and has room in its logs, so that only disks can delay its votes.
  bool has_writing_majority(Nanos now) const;
  void on_decided() {
    stuck_since_ = 0;
    patience_ = kPatienceFirst;
  }

  /// Whether to keep leading although all retries of `oldest` have brought no decision.
  /// `is_delivered` says that the link has delivered the proposal.
  bool stays(const Term::Proposal& oldest, bool is_delivered, Nanos now);

  /// The own log has no room for the next command. Returns whether to resign for that reason.
  bool yields_for_space(Nanos now);
  /// Ends the wait that yields_for_space() measures.
  void stop_waiting_for_space() { crowded_since_ = 0; }
  /// After it has yielded, the node is no candidate until this time.
  Nanos yields_until() const { return yields_until_; }

 private:
  static constexpr Nanos kPatienceFirst = kSecond;

  void double_patience();

  const Configuration& configuration_;
  const Term& term_;
  const TermTimer& timer_;
  const Options options_;
  AcceptorSet present_{};
  Nanos patience_ = kPatienceFirst;  // how long to keep leading without a decision
  Nanos yields_until_ = 0;
  // These times are by TermTimer::awake(), and 0 stands for never.
  std::array<Nanos, kAcceptorsMax> refused_at_{};
  Nanos stuck_since_ = 0;    // when the retries ran out
  Nanos crowded_since_ = 0;  // when the own log ran out of room for commands
};

}  // namespace annulus::consensus
