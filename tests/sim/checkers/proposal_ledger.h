// Every value that was submitted and every proposal that was made in a simulated run, with its
// votes. ProtocolChecker writes it from the frames that it sees, and the other checkers consult it.
#pragma once

#include <algorithm>
#include <map>
#include <span>
#include <vector>

#include "consensus/ring.h"
#include "consensus/types.h"

namespace annulus::sim {

struct SeenProposal {
  consensus::Ballot ballot{};
  consensus::Value value;
  consensus::AcceptorSet votes{};   // sent, or implied by proposing
  consensus::AcceptorSet cast{};    // the votes that were sent; a durable proposer's own is not
  consensus::AcceptorSet said{};    // the votes that must never be taken back
  consensus::AcceptorSet former{};  // the acceptors that have changed their identity since
  int majority = 0;                 // of the configuration that the ballot belongs to
  bool told = false;                // Some node has been told that it is decided.

  /// The value may be decided, if the proposer's own vote counts.
  bool has_majority() const { return consensus::size(votes) >= majority; }
  bool is_surely_decided() const { return told || consensus::size(said) >= majority; }
};

class ProposalLedger {
 public:
  /// Keeps the first value that is submitted under each id.
  void submit(const consensus::Value& value) { submitted_.emplace(value.id, value); }
  bool was_submitted(const consensus::Value& value) const {
    const auto found = submitted_.find(value.id);
    return found != submitted_.end() && found->second == value;
  }

  void add(consensus::Instance instance, const SeenProposal& proposal) {
    if (instance >= instance_next()) proposals_.resize(raw(instance) + 1);
    proposals_[raw(instance)].push_back(proposal);
  }
  /// Nothing was proposed from this instance on.
  consensus::Instance instance_next() const { return consensus::Instance{proposals_.size()}; }
  std::span<SeenProposal> at(consensus::Instance instance) {
    return instance < instance_next() ? proposals_[raw(instance)] : std::span<SeenProposal>{};
  }
  std::span<const SeenProposal> at(consensus::Instance instance) const {
    return instance < instance_next() ? proposals_[raw(instance)] : std::span<const SeenProposal>{};
  }
  SeenProposal* find(consensus::Instance instance, consensus::Ballot ballot) {
    const std::span<SeenProposal> all = at(instance);
    const auto found = std::ranges::find(all, ballot, &SeenProposal::ballot);
    return found == all.end() ? nullptr : &*found;
  }
  /// Whether the instance was decided at `ballot` or earlier, so that all later proposals repeat
  /// the decided value.
  bool is_decided_by(consensus::Instance instance, consensus::Ballot ballot) const {
    return std::ranges::any_of(at(instance), [&](const SeenProposal& proposal) {
      return proposal.ballot <= ballot && proposal.is_surely_decided();
    });
  }

  /// Notes that a vote gave a proposal at this instance a majority.
  void note_majority(consensus::Instance instance) {
    majority_last_ = std::max(majority_last_, instance);
  }
  consensus::Instance majority_last() const { return majority_last_; }

 private:
  std::map<consensus::ValueId, consensus::Value> submitted_;
  std::vector<std::vector<SeenProposal>> proposals_;  // by instance
  consensus::Instance majority_last_{};
};

}  // namespace annulus::sim
