// Checks rule T5b, which makes changes of membership safe, and knows which configurations have been
// decided. ProtocolChecker shows it the frames of the acceptors.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <span>
#include <utility>

#include "consensus/membership/membership.h"
#include "consensus/wire/messages.h"
#include "node/simulation/world/failure.h"
#include "tests/sim/checkers/proposal_ledger.h"

namespace annulus::sim {

class MembershipChecker {
 public:
  /// All arguments outlive it.
  MembershipChecker(const consensus::Configuration& configuration, ProposalLedger& proposals,
                    Failure& failure)
      : configuration_(configuration), proposals_(proposals), failure_(failure) {
    members_.emplace(configuration.epoch, configuration);
  }

  /// `settled` tells whether an acceptor holds all that was decided under earlier configurations.
  void set_settled(std::function<bool(std::uint32_t)> settled) { settled_ = std::move(settled); }

  /// A ballot belongs to one configuration, and only its settled members take part in it.
  void check_epoch(std::uint32_t acceptor, consensus::NodeId id,
                   const dataplane::FrameHeader& header, consensus::Ballot ballot);
  /// Nothing is proposed past a change of members that is not known to be decided. A change no
  /// longer counts once another has been decided before it.
  void check_change(std::uint32_t epoch, const consensus::Phase2A& proposal,
                    std::span<const std::byte> payload);
  /// An acceptor announces only configurations that it knows to be decided. The coordinator alone
  /// can count its own vote before that was sent.
  void check_news(std::uint32_t acceptor, consensus::NodeId sender,
                  std::span<const std::byte> news);

  /// Returns null if no configuration of this epoch was decided.
  const consensus::Configuration* members_of(std::uint32_t epoch);
  /// The epoch under which the ballot was first seen.
  std::optional<std::uint32_t> epoch_of(consensus::Ballot ballot) const;

 private:
  const consensus::Configuration& configuration_;  // of the bootstrap
  ProposalLedger& proposals_;
  Failure& failure_;
  std::function<bool(std::uint32_t)> settled_;
  std::map<consensus::Ballot, std::uint32_t> epoch_of_;
  std::map<consensus::Ballot, consensus::Instance>
      change_at_;                                              // where the ballot proposed a change
  std::map<std::uint32_t, consensus::Configuration> members_;  // by epoch, decided
  std::map<consensus::ValueId, consensus::Configuration> changes_;  // proposed
};

}  // namespace annulus::sim
