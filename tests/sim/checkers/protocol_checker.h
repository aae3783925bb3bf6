// Watches every frame that is sent, and checks from the frames alone what Ring Paxos forbids: two
// values at one instance, a decision without a majority, a vote for a value that is not held, a
// value that nobody submitted, and a promise that omits or contradicts what the same acceptor said
// before, in this incarnation or an earlier one.
#pragma once

#include <array>
#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "consensus/acceptor/log.h"
#include "consensus/membership/membership.h"
#include "consensus/ring.h"
#include "consensus/wire/index_report.h"
#include "consensus/wire/messages.h"
#include "node/simulation/world/failure.h"
#include "tests/sim/checkers/membership_checker.h"
#include "tests/sim/checkers/proposal_ledger.h"
#include "tests/sim/world/node_transport.h"

namespace annulus::sim {

class ProtocolChecker final : public NetworkObserver {
 public:
  /// If `durable`, a coordinator's vote for its own proposal counts only once it is announced.
  ProtocolChecker(const consensus::Configuration& configuration, bool durable, Failure& failure,
                  Trace& trace);

  /// Names the acceptor at a network end.
  void set_acceptor(std::uint32_t end, std::uint32_t acceptor);
  /// The acceptor must send nothing more, for example because its disk failed.
  void set_silent(std::uint32_t acceptor, const std::string& why) { silent_[acceptor] = why; }
  /// T5: The acceptor has started again without its memory. It must not use an earlier identity,
  /// and may only ask to be admitted until it has a new one.
  void set_stranger(std::uint32_t acceptor);
  /// See MembershipChecker::set_settled().
  void set_settled(std::function<bool(std::uint32_t)> settled) {
    membership_.set_settled(std::move(settled));
  }
  /// `unknown` returns the instances that an acceptor has lost through damage to its log.
  void set_unknown(std::function<consensus::InstanceRange(std::uint32_t)> unknown) {
    unknown_ = std::move(unknown);
  }
  /// The acceptor has started again from its disk, and is bound by all that it said before.
  void set_restarted(std::uint32_t acceptor, const consensus::RecoveredAcceptor& recovered);
  /// The acceptor's disk was damaged, so it may report a range of instances as unknown.
  void set_damaged(std::uint32_t acceptor) { damaged_[acceptor] = true; }

  void on_transmit(Nanos now, std::uint32_t sender, const Endpoint& to,
                   std::span<const std::byte> head, std::span<const std::byte> payload) override;
  void on_deliver(Nanos now, std::uint32_t receiver, std::span<const std::byte> head) override;

  const ProposalLedger& proposals() const { return proposals_; }
  void count(std::map<std::string, std::uint64_t>& counters) const;

 private:
  struct Held {
    std::array<std::uint64_t, consensus::kAcceptorsMax> fragments{};
    std::uint64_t all = 0;
  };

  /// What an acceptor's promises told of what it had accepted.
  struct Reported {
    consensus::Instance chosen_below{};
    std::map<consensus::Instance, consensus::Ballot> ballots;
  };

  /// At which ballot something was accepted.
  using Told = std::map<consensus::Instance, consensus::Ballot>;
  /// The parts seen of the promise that an acceptor is sending.
  struct Promise {
    consensus::Ballot ballot{};
    std::uint64_t answer = 0;
    std::uint64_t seen = 0;
    Told told;
  };
  struct Asked {
    consensus::Instance from{};       // first
    consensus::Instance from_last{};  // by the last that was sent
    std::uint32_t incarnation = 0;
  };

  /// The promises that reached a coordinator, as far as it counts them.
  struct Phase1 {
    struct Parts {
      std::uint64_t answer = 0;
      std::uint64_t seen = 0;
    };
    std::array<Parts, consensus::kAcceptorsMax> parts{};
    consensus::AcceptorSet promises{};
    consensus::Instance accepted_below{};  // what they told of
  };

  void on_submit(const consensus::Submit& submit);
  void on_phase1a(Nanos now, std::uint32_t acceptor, const consensus::Phase1A& asked);
  void note_unheard(std::uint32_t acceptor, const consensus::RecoveredAcceptor::Accept& accept);
  void check_recovered(std::uint32_t acceptor, const consensus::RecoveredAcceptor& recovered);
  void check_promise(std::uint32_t acceptor, const consensus::Phase1B& promise);
  void check_votes_told(std::uint32_t acceptor, const std::string& who, consensus::Instance from,
                        const consensus::InstanceRange& unknown, const Told& told);
  void raise_floor(std::uint32_t acceptor, consensus::Ballot ballot);
  void on_phase2a(Nanos now, std::uint32_t sender, const dataplane::FrameHeader& header,
                  const consensus::Phase2A& proposal);
  void on_phase1b(std::uint32_t acceptor, const consensus::Phase1B& promise);
  void on_promise(std::uint32_t coordinator, const dataplane::FrameHeader& header,
                  const consensus::Phase1B& promise);
  bool filled_with(consensus::Instance hole, consensus::Ballot ballot,
                   const consensus::Value& value) const;
  bool told_in_promise(std::uint32_t acceptor, consensus::Instance instance,
                       consensus::Ballot ballot) const;
  void on_phase2b(std::uint32_t acceptor, const dataplane::FrameHeader& header,
                  const consensus::Phase2B& votes);
  void check_told_votes(std::uint32_t acceptor, const consensus::Configuration& members,
                        consensus::Ballot ballot, const consensus::Phase2BEntry& entry);
  void on_vote(std::uint32_t acceptor, consensus::Ballot ballot,
               const consensus::Phase2BEntry& entry);
  void check_index(std::uint32_t epoch, const consensus::IndexAnswer& answer);
  void on_decided(const consensus::WireDecided& decided);

  bool speaks_as_member(std::uint32_t acceptor, const dataplane::FrameHeader& header);
  std::optional<std::uint32_t> acceptor_of(consensus::NodeId id) const;

  std::function<consensus::InstanceRange(std::uint32_t)> unknown_;
  const bool durable_;
  Failure& failure_;
  Trace& trace_;
  ProposalLedger proposals_;
  MembershipChecker membership_;
  std::vector<int> acceptor_of_end_;
  std::array<consensus::NodeId, consensus::kAcceptorsMax> id_{};  // none: a stranger
  std::map<consensus::NodeId, std::uint32_t> former_ids_;         // whose they were
  std::array<std::string, consensus::kAcceptorsMax> silent_;      // why
  std::array<bool, consensus::kAcceptorsMax> damaged_{};
  std::array<std::uint32_t, consensus::kAcceptorsMax> incarnation_{};
  // The highest ballot of anything said, and what it was at the last start.
  std::array<consensus::Ballot, consensus::kAcceptorsMax> floor_{};
  std::array<consensus::Ballot, consensus::kAcceptorsMax> restart_floor_{};
  std::array<Promise, consensus::kAcceptorsMax> promising_;
  std::map<consensus::ValueId, Held> held_;
  std::map<consensus::Ballot, consensus::Instance> verified_below_;  // decisions checked
  std::array<consensus::Ballot, consensus::kAcceptorsMax> promised_{};
  std::map<consensus::Ballot, Asked> phase1_asked_;
  std::map<consensus::Ballot, Phase1> phase1_;
  consensus::Instance decided_top_{};  // the highest decided, and at which ballot
  consensus::Ballot decided_top_ballot_{};
  std::array<Reported, consensus::kAcceptorsMax> reported_;
  std::uint64_t restarts_ = 0;
  std::uint64_t admitted_ = 0;
  std::uint64_t ballots_ = 0;
};

}  // namespace annulus::sim
