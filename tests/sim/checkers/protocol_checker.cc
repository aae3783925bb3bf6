#include "tests/sim/checkers/protocol_checker.h"

#include <algorithm>
#include <bit>

#include "consensus/test_level.h"
#include "consensus/wire/lease_messages.h"
#include "dataplane/hash.h"
#include "tests/sim/checkers/protocol_text.h"

namespace annulus::sim {

using consensus::AcceptorSet;
using consensus::Ballot;
using consensus::Instance;
using consensus::MessageType;
using consensus::Value;
using dataplane::FrameHeader;

namespace {

template <typename M>
const M& message(std::span<const std::byte> head) {
  return *reinterpret_cast<const M*>(head.data() + sizeof(dataplane::FrameHeader));
}

}  // namespace

ProtocolChecker::ProtocolChecker(const consensus::Configuration& configuration, bool durable,
                                 Failure& failure, Trace& trace)
    : durable_(durable),
      failure_(failure),
      trace_(trace),
      membership_(configuration, proposals_, failure) {
  for (std::uint32_t i = 0; i < configuration.acceptors.size(); ++i) {
    id_[i] = configuration.acceptors[i].id;
  }
}

void ProtocolChecker::set_acceptor(std::uint32_t end, std::uint32_t acceptor) {
  if (acceptor_of_end_.size() <= end) acceptor_of_end_.resize(end + 1, -1);
  acceptor_of_end_[end] = static_cast<int>(acceptor);
}

/// Votes under the earlier identity still count, but the acceptor need not remember them.
void ProtocolChecker::set_stranger(std::uint32_t acceptor) {
  if (id_[acceptor] != consensus::kNoNode) former_ids_[id_[acceptor]] = acceptor;
  id_[acceptor] = consensus::kNoNode;
  silent_[acceptor].clear();
  ++incarnation_[acceptor];
  floor_[acceptor] = restart_floor_[acceptor] = promised_[acceptor] = {};
  promising_[acceptor] = {};
  reported_[acceptor] = {};
  for (Instance i{}; i < proposals_.instance_next(); ++i) {
    for (SeenProposal& proposal : proposals_.at(i)) {
      proposal.former = proposal.former | consensus::just(acceptor);
      proposal.said = consensus::AcceptorSet{raw(proposal.said) & ~raw(proposal.former)};
    }
  }
}

void ProtocolChecker::set_restarted(std::uint32_t acceptor,
                                    const consensus::RecoveredAcceptor& recovered) {
  check_recovered(acceptor, recovered);
  ++restarts_;
  silent_[acceptor].clear();
  ++incarnation_[acceptor];
  restart_floor_[acceptor] = floor_[acceptor];
  promising_[acceptor] = {};
}

/// A restarted acceptor must have forgotten no promise or vote, and invented none.
void ProtocolChecker::check_recovered(std::uint32_t acceptor,
                                      const consensus::RecoveredAcceptor& recovered) {
  const std::string who = "recovery: acceptor " + std::to_string(acceptor) + " starts again";
  if (recovered.promised < floor_[acceptor]) {
    return failure_.set(who + " with promise " + text(recovered.promised) + ", after it had said " +
                        text(floor_[acceptor]));
  }
  Told told;
  for (const auto& accept : recovered.accepted) {
    told[accept.instance] = accept.ballot;
    note_unheard(acceptor, accept);
    const SeenProposal* proposal = proposals_.find(accept.instance, accept.ballot);
    if (proposal == nullptr || proposal->value != accept.value ||
        (!accept.value.noop() && !accept.bytes.empty() &&
         dataplane::hash_bytes(accept.bytes) != accept.value.content_hash)) {
      return failure_.set(who + " with what was not proposed at " + text(accept.instance) + ", " +
                          text(accept.ballot));
    }
  }
  for (Instance i = consensus::kFirstInstance; i < recovered.chosen_below; ++i) {
    if (std::ranges::any_of(proposals_.at(i), &SeenProposal::has_majority)) continue;
    return failure_.set(who + " and takes " + text(i) + " for decided");
  }
  check_votes_told(acceptor, who, recovered.chosen_below, recovered.unknown, told);
}

/// A coordinator's own proposal may have reached its disk, but no other node, before it crashed.
void ProtocolChecker::note_unheard(std::uint32_t acceptor,
                                   const consensus::RecoveredAcceptor::Accept& accept) {
  const auto epoch = membership_.epoch_of(accept.ballot);
  if (consensus::coordinator_of(accept.ballot) != id_[acceptor] || !epoch ||
      proposals_.find(accept.instance, accept.ballot) != nullptr) {
    return;
  }
  if (accept.value.membership()) proposals_.submit(accept.value);
  if (!proposals_.was_submitted(accept.value) && !accept.value.noop()) return;
  proposals_.add(accept.instance, {.ballot = accept.ballot,
                                   .value = accept.value,
                                   .votes = consensus::just(acceptor),
                                   .majority = membership_.members_of(*epoch)->majority()});
}

void ProtocolChecker::raise_floor(std::uint32_t acceptor, Ballot ballot) {
  floor_[acceptor] = std::max(floor_[acceptor], ballot);
}

void ProtocolChecker::on_transmit(Nanos now, std::uint32_t sender, const Endpoint&,
                                  std::span<const std::byte> head,
                                  std::span<const std::byte> payload) {
  const auto& header = *reinterpret_cast<const FrameHeader*>(head.data());
  if (header.version != dataplane::kWireVersion) return;  // whoever acts on it will be found out
  const auto type = static_cast<MessageType>(header.type);
  if (type == MessageType::kSubmit) return on_submit(message<consensus::Submit>(head));
  if (sender >= acceptor_of_end_.size() || acceptor_of_end_[sender] < 0) return;
  const auto acceptor = static_cast<std::uint32_t>(acceptor_of_end_[sender]);
  if (!speaks_as_member(acceptor, header)) return;
  if (!silent_[acceptor].empty()) {
    return failure_.set("T5: acceptor " + std::to_string(acceptor) + ", " + silent_[acceptor] +
                        ", sends a message of type " + std::to_string(header.type));
  }
  switch (type) {
    case MessageType::kPhase1A:
      membership_.check_epoch(acceptor, id_[acceptor], header,
                              Ballot{message<consensus::Phase1A>(head).ballot.get()});
      return on_phase1a(now, acceptor, message<consensus::Phase1A>(head));
    case MessageType::kPhase1B:
      membership_.check_epoch(acceptor, id_[acceptor], header,
                              Ballot{message<consensus::Phase1B>(head).ballot.get()});
      return on_phase1b(acceptor, message<consensus::Phase1B>(head));
    case MessageType::kPhase2A:
      membership_.check_epoch(acceptor, id_[acceptor], header,
                              Ballot{message<consensus::Phase2A>(head).ballot.get()});
      membership_.check_change(header.config_epoch, message<consensus::Phase2A>(head), payload);
      if (failure_.failed()) return;
      on_phase2a(now, acceptor, header, message<consensus::Phase2A>(head));
      return on_decided(message<consensus::Phase2A>(head).decided);
    case MessageType::kPhase2B:
      if (message<consensus::Phase2B>(head).count == 0) return;
      membership_.check_epoch(acceptor, id_[acceptor], header,
                              Ballot{message<consensus::Phase2B>(head).ballot.get()});
      if (failure_.failed()) return;
      return on_phase2b(acceptor, header, message<consensus::Phase2B>(head));
    case MessageType::kConfiguration:
      return membership_.check_news(acceptor, id_[acceptor], head.subspan(sizeof(FrameHeader)));
    case MessageType::kTestLevelDecision:
      if (const consensus::Configuration* members = membership_.members_of(header.config_epoch);
          members == nullptr || members->versions.level() < consensus::kTestLevel) {
        return failure_.set("upgrade: a message of a feature level that is not active is sent");
      }
      [[fallthrough]];
    case MessageType::kDecision:
      return on_decided(message<consensus::Decision>(head).decided);
    case MessageType::kIndexAnswer:
      return check_index(header.config_epoch, message<consensus::IndexAnswer>(head));
    default:
      return;
  }
}

/// Returns whether the frame is the acceptor's own, under its current identity. This is also how
/// the checker learns a new identity.
bool ProtocolChecker::speaks_as_member(std::uint32_t acceptor, const FrameHeader& header) {
  const consensus::NodeId sender{header.sender.get()};
  if (sender == id_[acceptor] && sender != consensus::kNoNode) return true;
  // Passed on for another node: seen when that one sent it.
  const auto former = former_ids_.find(sender);
  const bool others = former != former_ids_.end() && former->second != acceptor;
  if ((header.flags & dataplane::kRelay) != 0 && (acceptor_of(sender) || others)) return false;
  const auto type = static_cast<MessageType>(header.type);
  const bool stranger = id_[acceptor] == consensus::kNoNode;
  if (stranger && sender == consensus::kNoNode) {
    if (type == MessageType::kJoin || type == MessageType::kPull ||
        type == MessageType::kConfiguration) {
      return false;
    }
    failure_.set("T5: acceptor " + std::to_string(acceptor) +
                 ", without an identity, sends a message of type " + std::to_string(header.type));
    return false;
  }
  if (former != former_ids_.end() || acceptor_of(sender) || !stranger) {
    failure_.set("T5: acceptor " + std::to_string(acceptor) +
                 ", started again without its memory, speaks as node " +
                 std::to_string(header.sender));
    return false;
  }
  id_[acceptor] = sender;
  ++admitted_;
  return true;
}

std::optional<std::uint32_t> ProtocolChecker::acceptor_of(consensus::NodeId id) const {
  for (std::uint32_t i = 0; i < id_.size() && id != consensus::kNoNode; ++i) {
    if (id_[i] == id) return i;
  }
  return std::nullopt;
}

void ProtocolChecker::on_deliver(Nanos, std::uint32_t receiver, std::span<const std::byte> head) {
  if (receiver >= acceptor_of_end_.size() || acceptor_of_end_[receiver] < 0) return;
  const auto& header = *reinterpret_cast<const FrameHeader*>(head.data());
  if (header.version != dataplane::kWireVersion) return;
  const consensus::WireValue* value = nullptr;
  const consensus::WireFragment* fragment = nullptr;
  switch (static_cast<MessageType>(header.type)) {
    case MessageType::kSubmit:
      value = &message<consensus::Submit>(head).value;
      fragment = &message<consensus::Submit>(head).fragment;
      break;
    case MessageType::kPhase2A:
      value = &message<consensus::Phase2A>(head).value;
      fragment = &message<consensus::Phase2A>(head).fragment;
      break;
    case MessageType::kValue:
      value = &message<consensus::ValueMessage>(head).value;
      fragment = &message<consensus::ValueMessage>(head).fragment;
      break;
    case MessageType::kPhase1B:
      return on_promise(static_cast<std::uint32_t>(acceptor_of_end_[receiver]), header,
                        message<consensus::Phase1B>(head));
    default:
      return;
  }
  Held& held = held_[consensus::from_wire(value->id)];
  held.all = fragment->count == 64 ? ~std::uint64_t{0} : (std::uint64_t{1} << fragment->count) - 1;
  held.fragments[static_cast<std::uint32_t>(acceptor_of_end_[receiver])] |= std::uint64_t{1}
                                                                            << fragment->index;
}

void ProtocolChecker::on_submit(const consensus::Submit& submit) {
  const Value value = consensus::from_wire(submit.value);
  proposals_.submit(value);
  if (!proposals_.was_submitted(value)) {
    failure_.set("integrity: " + text(value.id) + " was submitted with two contents");
  }
}

void ProtocolChecker::on_phase1a(Nanos now, std::uint32_t acceptor,
                                 const consensus::Phase1A& asked) {
  const Ballot ballot{asked.ballot.get()};
  const Instance from{asked.from.get()};
  const auto [at, fresh] = phase1_asked_.emplace(ballot, Asked{from, from, incarnation_[acceptor]});
  at->second.from_last = std::max(at->second.from_last, from);
  if (fresh) {
    trace_.note(now, "acceptor " + std::to_string(acceptor) + " asks for promises, " +
                         text(ballot) + ", from " + text(from));
  }
  if (!durable_) return;
  if (at->second.incarnation != incarnation_[acceptor]) {
    failure_.set("T2: acceptor " + std::to_string(acceptor) + " started again and made " +
                 text(ballot) + " once more");
  }
  if (ballot < floor_[acceptor]) {
    failure_.set("promise: acceptor " + std::to_string(acceptor) + " asks for promises, " +
                 text(ballot) + ", after " + text(floor_[acceptor]));
  }
  raise_floor(acceptor, ballot);
}

void ProtocolChecker::on_phase1b(std::uint32_t acceptor, const consensus::Phase1B& promise) {
  check_promise(acceptor, promise);
  promised_[acceptor] = std::max(promised_[acceptor], Ballot{promise.ballot.get()});
  Reported& reported = reported_[acceptor];
  reported.chosen_below = std::max(reported.chosen_below, Instance{promise.chosen_below.get()});
  for (const auto& entry : consensus::entries<consensus::Phase1BEntry>(promise, promise.count)) {
    Ballot& ballot = reported.ballots[Instance{entry.instance.get()}];
    ballot = std::max(ballot, Ballot{entry.ballot.get()});
  }
}

/// A promise must report the acceptor's votes, and must not be below a ballot that it used before.
void ProtocolChecker::check_promise(std::uint32_t acceptor, const consensus::Phase1B& promise) {
  const Ballot ballot{promise.ballot.get()};
  const std::string who =
      "promise: acceptor " + std::to_string(acceptor) + " promised " + text(ballot);
  if (ballot < floor_[acceptor]) {
    return failure_.set(who + ", after it had said " + text(floor_[acceptor]));
  }
  raise_floor(acceptor, ballot);
  Promise& sent = promising_[acceptor];
  if (sent.ballot != ballot || sent.answer != promise.answer) {
    sent = {.ballot = ballot, .answer = promise.answer};
  }
  for (const auto& entry : consensus::entries<consensus::Phase1BEntry>(promise, promise.count)) {
    sent.told[Instance{entry.instance.get()}] = Ballot{entry.ballot.get()};
  }
  sent.seen |= std::uint64_t{1} << promise.part;
  if (std::popcount(sent.seen) != promise.parts) return;
  const auto asked = phase1_asked_.find(ballot);
  const Instance from =
      std::max(asked == phase1_asked_.end() ? Instance{} : asked->second.from_last,
               Instance{promise.chosen_below.get()});
  const consensus::InstanceRange unknown{Instance{promise.unknown_from.get()},
                                         Instance{promise.unknown_below.get()}};
  // A coordinator that is not told takes silence for "accepted nothing".
  const consensus::InstanceRange lost = unknown_ ? unknown_(acceptor) : consensus::InstanceRange{};
  if (!lost.empty() && (unknown.from > lost.from || unknown.below < lost.below)) {
    return failure_.set(who + " and hides that it cannot know what it accepted from " +
                        text(lost.from) + " to below " + text(lost.below));
  }
  check_votes_told(acceptor, who, from, unknown, sent.told);
}

/// Every vote of the acceptor from `from` on must be in `told`, unless damage may have lost it. An
/// acceptor with a damaged disk may report an earlier vote for the decided value.
void ProtocolChecker::check_votes_told(std::uint32_t acceptor, const std::string& who,
                                       Instance from, const consensus::InstanceRange& unknown,
                                       const Told& told) {
  if (!unknown.empty() && !damaged_[acceptor]) {
    return failure_.set(who + " and does not know what it accepted, though its disk is undamaged");
  }
  for (Instance i = from; i < proposals_.instance_next(); ++i) {
    if (unknown.contains(i)) continue;
    const auto entry = told.find(i);
    for (const SeenProposal& voted : proposals_.at(i)) {
      if ((raw(voted.said) & raw(consensus::just(acceptor))) == 0) continue;
      if (entry != told.end() && entry->second >= voted.ballot) continue;
      if (entry != told.end() && damaged_[acceptor] && proposals_.is_decided_by(i, entry->second))
        continue;
      return failure_.set(who + " without its vote at " + text(i) + ", " + text(voted.ballot));
    }
  }
}

/// Counts promises as their coordinator does, which ignores those after a majority.
void ProtocolChecker::on_promise(std::uint32_t coordinator, const FrameHeader& header,
                                 const consensus::Phase1B& promise) {
  const Ballot ballot{promise.ballot.get()};
  const auto acceptor = acceptor_of(consensus::NodeId{header.sender.get()});
  if (consensus::coordinator_of(ballot) != id_[coordinator] || !acceptor) return;
  Phase1& phase1 = phase1_[ballot];
  phase1.promises = phase1.promises | consensus::just(coordinator);
  const consensus::Configuration* members = membership_.members_of(header.config_epoch);
  if (members == nullptr || consensus::size(phase1.promises) >= members->majority()) return;
  for (const auto& entry : consensus::entries<consensus::Phase1BEntry>(promise, promise.count)) {
    const Instance instance{entry.instance.get()};
    phase1.accepted_below = std::max(phase1.accepted_below, instance + 1);
  }
  Phase1::Parts& parts = phase1.parts[*acceptor];
  if (parts.answer != promise.answer) parts = {promise.answer, 0};
  parts.seen |= std::uint64_t{1} << promise.part;
  if (std::popcount(parts.seen) == promise.parts) {
    phase1.promises = phase1.promises | consensus::just(*acceptor);
  }
}

bool ProtocolChecker::told_in_promise(std::uint32_t acceptor, Instance instance,
                                      Ballot ballot) const {
  const Reported& reported = reported_[acceptor];
  const auto asked = phase1_asked_.find(promised_[acceptor]);
  const bool not_asked = asked != phase1_asked_.end() && instance < asked->second.from;
  if (not_asked || instance < reported.chosen_below) return true;
  const auto entry = reported.ballots.find(instance);
  return entry != reported.ballots.end() && entry->second == ballot;
}

void ProtocolChecker::on_phase2a(Nanos now, std::uint32_t sender, const FrameHeader& header,
                                 const consensus::Phase2A& proposal) {
  const Instance instance{proposal.instance.get()};
  const Ballot ballot{proposal.ballot.get()};
  const Value value = consensus::from_wire(proposal.value);
  if (consensus::coordinator_of(ballot) != id_[sender]) {
    failure_.set("T2: acceptor " + std::to_string(sender) + " proposed at a ballot not its own, " +
                 text(ballot));
  }
  if (const SeenProposal* before = proposals_.find(instance, ballot)) {
    if (before->value != value) {
      failure_.set("T2: two values proposed at " + text(instance) + ", " + text(ballot));
    }
    return;
  }
  if (value.membership()) proposals_.submit(value);  // by whoever proposes it
  if (!value.noop() && !proposals_.was_submitted(value)) {
    failure_.set("integrity: " + text(instance) + " proposes " + text(value.id) +
                 ", which no client submitted");
  }
  if (const consensus::Configuration* const members = membership_.members_of(header.config_epoch);
      members != nullptr && !members->versions.rules().is_served() &&
      instance != consensus::kFirstInstance && !value.noop() && !value.membership() &&
      !members->learner_index(value.id.proposer)) {
    failure_.set("upgrade: a client's value is proposed at a feature level that is not served");
  }
  if (verified_below_.emplace(ballot, consensus::kFirstInstance).second) {
    ++ballots_;
    trace_.note(now, "acceptor " + std::to_string(sender) + " proposes, " + text(ballot) +
                         ", from " + text(instance));
  }
  if (ballot < promised_[sender]) {
    failure_.set("promise: acceptor " + std::to_string(sender) + " proposed " + text(instance) +
                 " at " + text(ballot) + ", after it promised " + text(promised_[sender]));
  }
  for (const SeenProposal& earlier : proposals_.at(instance)) {
    if (earlier.ballot < ballot && earlier.is_surely_decided() && earlier.value != value) {
      failure_.set("agreement: " + text(instance) + " was decided at " + text(earlier.ballot) +
                   " and another value is proposed at " + text(ballot));
    }
  }
  if (filled_with(instance, ballot, value)) {
    failure_.set("T7: a hole at " + text(instance) + ", " + text(ballot) + ", is filled with " +
                 text(value.id));
  }
  // Whoever proposes accepts by that; with a disk, once it counts its own vote.
  const AcceptorSet own = consensus::just(sender);
  proposals_.add(instance, {.ballot = ballot,
                            .value = value,
                            .votes = own,
                            .cast = durable_ ? AcceptorSet{} : own,
                            .said = durable_ ? AcceptorSet{} : own,
                            .majority = membership_.members_of(header.config_epoch)->majority()});
}

/// T7: Returns whether the value is new at an instance although a later instance was decided, or is
/// known to have been accepted, under an earlier ballot.
bool ProtocolChecker::filled_with(Instance hole, Ballot ballot, const Value& value) const {
  const auto promised = phase1_.find(ballot);
  const bool below_accepted = promised != phase1_.end() && hole < promised->second.accepted_below;
  const bool below_decided = hole < decided_top_ && ballot > decided_top_ballot_;
  const auto earlier = proposals_.at(hole);
  return !value.noop() && (below_accepted || below_decided) &&
         std::none_of(earlier.begin(), earlier.end(),
                      [&](const SeenProposal& each) { return each.value == value; });
}

/// Votes name acceptors by their places among the members.
void ProtocolChecker::on_phase2b(std::uint32_t acceptor, const FrameHeader& header,
                                 const consensus::Phase2B& votes) {
  const consensus::Configuration& members = *membership_.members_of(header.config_epoch);
  const std::uint32_t place = *members.acceptor_index(id_[acceptor]);
  const Ballot ballot{votes.ballot.get()};
  for (const auto& entry : consensus::entries<consensus::Phase2BEntry>(votes, votes.count)) {
    if (entry.acceptors & raw(consensus::just(place))) on_vote(acceptor, ballot, entry);
    check_told_votes(acceptor, members, ballot, entry);
  }
}

/// An acceptor must forward only votes that were cast.
void ProtocolChecker::check_told_votes(std::uint32_t acceptor,
                                       const consensus::Configuration& members, Ballot ballot,
                                       const consensus::Phase2BEntry& entry) {
  const SeenProposal* proposal = proposals_.find(Instance{entry.instance.get()}, ballot);
  if (proposal == nullptr) return;
  for (std::uint32_t place = 0; place < members.acceptors.size(); ++place) {
    if ((entry.acceptors & raw(consensus::just(place))) == 0) continue;
    const consensus::NodeId id = members.acceptors[place].id;
    const auto former = former_ids_.find(id);
    const auto now = acceptor_of(id);
    if (!now && former == former_ids_.end()) continue;  // admitted, and not heard of yet
    const std::uint32_t voter = now ? *now : former->second;
    if ((raw(proposal->votes) & raw(consensus::just(voter))) != 0) continue;
    return failure_.set("vote: acceptor " + std::to_string(acceptor) + " tells of a vote of " +
                        std::to_string(voter) + " at " + text(Instance{entry.instance.get()}) +
                        ", " + text(ballot) + ", which that did not cast");
  }
}

void ProtocolChecker::on_vote(std::uint32_t acceptor, Ballot ballot,
                              const consensus::Phase2BEntry& entry) {
  const Instance instance{entry.instance.get()};
  SeenProposal* proposal = proposals_.find(instance, ballot);
  const std::string who =
      "acceptor " + std::to_string(acceptor) + " voted at " + text(instance) + ", " + text(ballot);
  if (proposal == nullptr) return failure_.set("vote: " + who + ", where nothing was proposed");
  if (proposal->value.id != consensus::from_wire(entry.value) ||
      proposal->value.content_hash != entry.content_hash) {
    return failure_.set("vote: " + who + ", for another value than was proposed");
  }
  if ((raw(proposal->said) & raw(consensus::just(acceptor))) != 0) return;
  if (ballot < restart_floor_[acceptor]) {
    return failure_.set("promise: " + who + ", which is new, though it had said " +
                        text(restart_floor_[acceptor]) + " before it started again");
  }
  // A vote that leaves after the promise is harmless if the promise told of it, or if it was not
  // asked because the new coordinator knows the decision.
  if (ballot < promised_[acceptor] && !told_in_promise(acceptor, instance, ballot)) {
    return failure_.set("promise: " + who + ", after it promised " + text(promised_[acceptor]));
  }
  const auto held = held_.find(proposal->value.id);
  if (!proposal->value.noop() &&
      (held == held_.end() || held->second.fragments[acceptor] != held->second.all)) {
    return failure_.set("vote: " + who + ", without holding " + text(proposal->value.id));
  }
  raise_floor(acceptor, ballot);
  proposal->votes = proposal->votes | consensus::just(acceptor);
  proposal->cast = proposal->cast | consensus::just(acceptor);
  proposal->said = proposal->said | consensus::just(acceptor);
  if (proposal->has_majority()) proposals_.note_majority(instance);
  if (proposal->is_surely_decided() && instance > decided_top_) {
    decided_top_ = instance;
    decided_top_ballot_ = ballot;
  }
}

void ProtocolChecker::on_decided(const consensus::WireDecided& wire) {
  const consensus::Decided told = consensus::from_wire(wire);
  const auto verified = verified_below_.find(told.ballot);
  if (verified == verified_below_.end()) {
    if (told.below > told.from) {
      failure_.set("decision: " + text(told.ballot) + " decides without having proposed");
    }
    return;
  }
  for (Instance i = std::max(told.from, verified->second); i < told.below; ++i) {
    SeenProposal* proposal = proposals_.find(i, told.ballot);
    if (proposal == nullptr || !proposal->has_majority()) {
      return failure_.set("decision: " + text(i) + " was told decided at " + text(told.ballot) +
                          " without a majority of votes");
    }
    proposal->told = true;
    // If it takes the coordinator's own vote, that has been said by this. (Votes count though
    // whoever cast them has lost them since.)
    if (consensus::size(proposal->cast) < proposal->majority)
      proposal->said = AcceptorSet{raw(proposal->votes) & ~raw(proposal->former)};
  }
  verified->second = std::max(verified->second, told.below);
}

/// T25: A coordinator's index covers what it and the earlier coordinators have announced.
void ProtocolChecker::check_index(std::uint32_t epoch, const consensus::IndexAnswer& answer) {
  on_decided(answer.decided);
  const Ballot promised{answer.promised.get()};
  const Instance index{answer.index.get()};
  for (const auto& [ballot, below] : verified_below_) {
    if (below <= index || ballot > promised || membership_.epoch_of(ballot) != epoch) continue;
    return failure_.set("T25: the read index of " + text(promised) + " leaves out " + text(index) +
                        ", which was decided by " + text(ballot));
  }
}

void ProtocolChecker::count(std::map<std::string, std::uint64_t>& counters) const {
  counters["order.ballots"] = ballots_;
  counters["order.restarts"] = restarts_;
  counters["order.admitted"] = admitted_;
}

}  // namespace annulus::sim
