#include "tests/sim/checkers/membership_checker.h"

#include <string>

#include "tests/sim/checkers/protocol_text.h"

namespace annulus::sim {

using consensus::Ballot;
using consensus::Instance;
using consensus::Value;
using dataplane::FrameHeader;

void MembershipChecker::check_epoch(std::uint32_t acceptor, consensus::NodeId id,
                                    const FrameHeader& header, Ballot ballot) {
  const consensus::Configuration* members = members_of(header.config_epoch);
  const std::string who = "T5b: acceptor " + std::to_string(acceptor) + " takes part at " +
                          text(ballot) + " under configuration " +
                          std::to_string(header.config_epoch);
  if (members == nullptr) return failure_.set(who + ", which was not decided");
  if (!members->acceptor_index(id)) {
    return failure_.set(who + ", which it is no member of");
  }
  if (settled_ && !settled_(acceptor)) {
    failure_.set("T5b: acceptor " + std::to_string(acceptor) + " takes part at " + text(ballot) +
                 ", before it holds all that was decided under earlier members");
  }
  const auto [at, fresh] = epoch_of_.emplace(ballot, header.config_epoch);
  if (at->second == header.config_epoch) return;
  failure_.set("T5b: acceptor " + std::to_string(acceptor) + " says something at " + text(ballot) +
               ", of configuration " + std::to_string(at->second) + ", under configuration " +
               std::to_string(header.config_epoch));
}

void MembershipChecker::check_change(std::uint32_t epoch, const consensus::Phase2A& proposal,
                                     std::span<const std::byte> payload) {
  const Ballot ballot{proposal.ballot.get()};
  const Instance instance{proposal.instance.get()};
  const auto change = change_at_.find(ballot);
  if (change != change_at_.end() && instance > change->second) {
    failure_.set("T5b: " + text(instance) + " is proposed at " + text(ballot) +
                 ", past a change of members at " + text(change->second));
  }
  const Value value = consensus::from_wire(proposal.value);
  if (!value.follows(epoch)) return;
  change_at_.emplace(ballot, instance);
  if (consensus::valid_configuration(payload)) {
    changes_.emplace(value.id, consensus::decode(payload, configuration_));
  }
}

void MembershipChecker::check_news(std::uint32_t acceptor, consensus::NodeId sender,
                                   std::span<const std::byte> news) {
  const std::string who = "T5b: acceptor " + std::to_string(acceptor) + " tells of members ";
  if (!consensus::valid_configuration(news)) return failure_.set(who + "that are none");
  const consensus::Configuration told = consensus::decode(news, configuration_);
  for (const auto& [id, change] : changes_) {
    const Instance at{raw(change.from) - 1};
    if (change.epoch != told.epoch) continue;
    for (SeenProposal& proposal : proposals_.at(at)) {
      const bool counted = consensus::coordinator_of(proposal.ballot) == sender;
      const bool known = counted ? proposal.has_majority() : proposal.is_surely_decided();
      if (proposal.value.id != id || !known) continue;
      proposal.told |= consensus::fingerprint(change, {}) == consensus::fingerprint(told, {});
    }
  }
  const consensus::Configuration* members = members_of(told.epoch);
  if (members == nullptr || fingerprint(*members, {}) != fingerprint(told, {})) {
    failure_.set(who + "of configuration " + std::to_string(told.epoch) +
                 ", which were not decided");
  }
}

const consensus::Configuration* MembershipChecker::members_of(std::uint32_t epoch) {
  const auto known = members_.find(epoch);
  if (known != members_.end()) return &known->second;
  const consensus::Configuration* first = nullptr;
  for (const auto& [id, change] : changes_) {
    const Instance at{raw(change.from) - 1};
    if (change.epoch != epoch) continue;
    if (first != nullptr && first->from <= change.from) continue;
    for (const SeenProposal& proposal : proposals_.at(at)) {
      if (proposal.value.id == id && proposal.is_surely_decided()) first = &change;
    }
  }
  return first == nullptr ? nullptr : &members_.emplace(epoch, *first).first->second;
}

std::optional<std::uint32_t> MembershipChecker::epoch_of(Ballot ballot) const {
  const auto found = epoch_of_.find(ballot);
  return found == epoch_of_.end() ? std::nullopt : std::optional(found->second);
}

}  // namespace annulus::sim
