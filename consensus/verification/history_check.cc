#include "consensus/verification/history_check.h"

#include <algorithm>
#include <bit>
#include <string>

#include "dataplane/counter_names.h"

namespace annulus::consensus {
namespace {

void put(AcceptorSet& set, std::uint32_t acceptor, bool member) {
  set = member ? set | just(acceptor) : AcceptorSet{raw(set) & ~raw(just(acceptor))};
}

}  // namespace

void HistoryCheck::start() {
  stored_below_ = history_.mark().below;
  confirmed_ = role_ == Role::kAcceptor && stored_below_ == kFirstInstance;
  counters_[HistoryCounter::kUnconfirmed].set(!confirmed_);
  ask_at_ = 0;
}

bool HistoryCheck::may_copy_state() const {
  // A standby that has restarted after the loss of all acceptors must still give its state.
  const bool is_alone = role_ == Role::kStandby && !order_end_;
  return confirmed_ || ((raw(reached_) != 0 || is_alone) && raw(awaited_ | foreign()) == 0);
}

void HistoryCheck::follow_configuration() {
  if (epoch_ == configuration_.epoch) return;
  epoch_ = configuration_.epoch;
  for (std::uint32_t i = 0; i < kAcceptorsMax; ++i) forget(i);
  reached_ = reported_ = answered_ = {};
}

void HistoryCheck::forget(std::uint32_t acceptor) {
  forget_hash(acceptor);
  for (AcceptorSet* set : {&behind_, &fit_, &misfit_}) put(*set, acceptor, false);
}

void HistoryCheck::forget_hash(std::uint32_t acceptor) {
  peers_[acceptor].awaited.reset();
  for (AcceptorSet* set : {&awaited_, &same_, &unrelated_, &different_, &contradicting_}) {
    put(*set, acceptor, false);
  }
}

bool HistoryCheck::sent_by(const Received& in, AcceptorSet set) const {
  const auto acceptor = configuration_.acceptor_index(in.sender());
  return acceptor && epoch_ == configuration_.epoch && contains(set, *acceptor);
}

std::optional<Endpoint> HistoryCheck::take_conflict() {
  if (raw(foreign() | reported_) == raw(reported_) || epoch_ != configuration_.epoch) return {};
  const auto acceptor =
      static_cast<std::uint32_t>(std::countr_zero(raw(foreign()) & ~raw(reported_)));
  put(reported_, acceptor, true);
  return configuration_.acceptors[acceptor].endpoint;
}

void HistoryCheck::on_other_value(const Received& in, Nanos now) {
  const auto acceptor = configuration_.acceptor_index(in.sender());
  if (!acceptor || ask_at_ == kNever) return;
  follow_configuration();
  peers_[*acceptor].heard_at = now;
  put(contradicting_, *acceptor, true);
  conclude(now);
}

void HistoryCheck::on_answer(const Received& in, Nanos now, AnchorVerdict own) {
  const auto acceptor = configuration_.acceptor_index(in.sender());
  if (!acceptor || ask_at_ == kNever || refusal_ != Refusal::kNone) return;
  follow_configuration();
  const auto& answer = message<HistoryAnswer>(in.frame);
  Peer& peer = peers_[*acceptor];
  peer.heard_at = now;
  // An acceptor that is starting may be refused itself. Only other acceptors need its word, since
  // all of them may be starting.
  if (answer.starting != 0) forget_hash(*acceptor);
  if (answer.starting != 0 && role_ != Role::kAcceptor) return;
  const auto theirs = static_cast<AnchorVerdict>(answer.verdict);
  if (role_ == Role::kAcceptor && std::max(own, theirs) != AnchorVerdict::kOpen) {
    put(fit_, *acceptor, std::max(own, theirs) == AnchorVerdict::kFits);
    put(misfit_, *acceptor, std::max(own, theirs) == AnchorVerdict::kDiffers);
  }
  note_progress(*acceptor, answer, in.frame.header->config_epoch == epoch_);
  if (answer.starting == 0 && answer.hash != 0) {
    // A node that is catching up would never reach the newest mark, so it keeps the earliest.
    const OrderMark mark{Instance{answer.below.get()}, OrderHash{answer.hash.get()}};
    if (!peer.awaited || mark.below < peer.awaited->below) peer.awaited = mark;
    compare(*acceptor);
  }
  conclude(now);
}

void HistoryCheck::note_progress(std::uint32_t acceptor, const HistoryAnswer& answer,
                                 bool same_members) {
  const Instance accepted_below{answer.accepted_below.get()};
  if (!order_end_ && !contains(answered_, acceptor)) {
    put(answered_, acceptor, true);
    accepted_below_ = std::max(accepted_below_, accepted_below);
    if (majority(answered_)) order_end_ = accepted_below_;
  }
  if (accepted_below >= stored_below_) put(reached_, acceptor, true);
  // Answers to different questions do not add up: the acceptors may have been behind in turn.
  if (Instance{answer.asked_below.get()} != asked_below_) return;
  put(behind_, acceptor, accepted_below < asked_below_ && answer.complete != 0 && same_members);
}

void HistoryCheck::compare(std::uint32_t acceptor) {
  std::optional<OrderMark>& awaited = peers_[acceptor].awaited;
  const OrderMark theirs = *awaited;
  const bool resumes = history_.mark().below > history_.below();
  const bool later = theirs.below > history_.below() || resumes;
  // While the node has not reached its own mark, an earlier one is no reason to wait.
  const bool waits = later && theirs.below >= history_.mark().below;
  put(awaited_, acceptor, waits);
  if (!waits) awaited.reset();
  const std::optional<OrderHash> own = history_.at(theirs.below);
  if (!own) return;
  const bool related = origin_of(*own) == origin_of(theirs.hash);
  const bool same = *own == theirs.hash;
  put(same_, acceptor, same);
  put(unrelated_, acceptor, !related);
  put(different_, acceptor, related && !same);
  counters_[HistoryCounter::kCompared].add(same ? 1 : 0);
  if (related) return;
  // Acceptors settle on the oldest origin. A replica keeps its hash for as long as a majority might
  // still contradict it.
  const bool older = origin_of(theirs.hash) < origin_of(*own);
  if (role_ == Role::kAcceptor ? older : majority(unrelated_)) history_.adopt(theirs);
}

bool HistoryCheck::acceptor_confirmed(Nanos now) const {
  const auto with_self = [&](std::uint32_t set) { return std::popcount(set) + 1; };
  const std::uint32_t sound = raw(fit_ | same_) & ~raw(foreign());
  if (with_self(sound & raw(reached_)) >= configuration_.majority()) return true;
  if (started_at_ == kNever || now - started_at_ < kAcceptorWaits) return false;
  return with_self(sound) >= configuration_.majority() || (other_members_ && raw(foreign()) == 0);
}

void HistoryCheck::conclude(Nanos now) {
  counters_[HistoryCounter::kConflicts].set(static_cast<std::uint64_t>(size(foreign())));
  if (majority(behind_)) return refuse(Refusal::kAhead);
  if (majority(foreign())) return refuse(Refusal::kForked);
  if (confirmed_ || refusal_ != Refusal::kNone) return;
  const AcceptorSet agreeing{raw(same_ | unrelated_) & ~raw(foreign())};
  confirmed_ = role_ != Role::kAcceptor ? majority(agreeing) : acceptor_confirmed(now);
  counters_[HistoryCounter::kUnconfirmed].set(!confirmed_);
}

void HistoryCheck::refuse(Refusal refusal) {
  if (refusal_ == Refusal::kNone) refusal_ = refusal;
  confirmed_ = false;
  reached_ = {};
  counters_[HistoryCounter::kRefused].set(1);
}

void HistoryCheck::tick(NodeId self, const Anchor& anchor, Nanos now, Effects& effects) {
  if (now < ask_at_ && raw(awaited_) == 0) return;
  follow_configuration();
  started_at_ = std::min(started_at_, now);
  const auto acceptors = static_cast<std::uint32_t>(configuration_.acceptors.size());
  for (std::uint32_t i = 0; i < acceptors; ++i) {
    if (now - peers_[i].heard_at >= kForgetAfter) forget(i);
    if (contains(awaited_, i)) compare(i);
  }
  conclude(now);
  if (now < ask_at_) return;
  ask_at_ = now + (confirmed_ ? kAskEvery : kAskWhileStarting);
  if (asked_below_ != history_.mark().below) behind_ = {};
  asked_below_ = history_.mark().below;
  for (const Member& acceptor : configuration_.acceptors) {
    if (acceptor.id == self) continue;
    effects.send_now(acceptor.endpoint, MessageType::kHistoryAsk,
                     HistoryAsk{raw(asked_below_), anchor});
  }
}

std::string HistoryCheck::describe_refusal() const {
  if (refusal_ == Refusal::kAhead) {
    return "it holds commands up to instance " + std::to_string(raw(asked_below_) - 1) +
           ", and the logs of a majority of the acceptors end before that";
  }
  return "it holds other commands than the logs of a majority of the acceptors";
}

}  // namespace annulus::consensus

COUNTER_NAMES(consensus::HistoryCounter, "unconfirmed", "conflicts", "refused", "compared");
