#include "consensus/history_check.h"

#include <algorithm>
#include <string>

#include "dataplane/defect.h"

namespace annulus::consensus {
namespace {

bool has(AcceptorSet set, std::uint32_t acceptor) { return (raw(set) >> acceptor & 1) != 0; }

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
  return confirmed_ || (plausible() && raw(awaited_ | different_) == 0);
}

void HistoryCheck::follow_configuration() {
  if (epoch_ == configuration_.epoch) return;
  epoch_ = configuration_.epoch;
  for (std::uint32_t i = 0; i < kAcceptorsMax; ++i) forget(i);
  reached_ = {};
}

void HistoryCheck::forget(std::uint32_t acceptor) {
  peers_[acceptor].awaited.reset();
  for (AcceptorSet* set : {&awaited_, &behind_, &same_, &unrelated_, &different_}) {
    put(*set, acceptor, false);
  }
}

bool HistoryCheck::from_different(const Received& in) const {
  const auto acceptor = configuration_.acceptor_index(NodeId{in.frame.header->sender.get()});
  return acceptor && epoch_ == configuration_.epoch && has(different_, *acceptor);
}

void HistoryCheck::on_answer(const Received& in, Nanos now) {
  const auto acceptor = configuration_.acceptor_index(NodeId{in.frame.header->sender.get()});
  if (!acceptor || ask_at_ == kNever || refusal_ != Refusal::kNone) return;
  follow_configuration();
  const auto& answer = message<HistoryAnswer>(in.frame);
  Peer& peer = peers_[*acceptor];
  peer.heard_at = now;
  // An acceptor that is starting may be refused itself. Only other acceptors need its word, since
  // all of them may be starting.
  if (answer.starting != 0) forget(*acceptor);
  if (answer.starting != 0 && role_ == Role::kReplica) return;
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
  const bool same = *own == theirs.hash || (related && DEFECT(kOrderHashIgnored));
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

void HistoryCheck::conclude(Nanos now) {
  counters_[HistoryCounter::kConflicts].set(static_cast<std::uint64_t>(size(different_)));
  if (majority(behind_) && !DEFECT(kAheadOfLogsAccepted)) return refuse(Refusal::kAhead);
  if (majority(different_)) return refuse(Refusal::kForked);
  if (confirmed_ || refusal_ != Refusal::kNone) return;
  if (role_ == Role::kReplica) {
    confirmed_ = majority(same_ | unrelated_);
  } else {
    const bool waited = started_at_ != kNever && now - started_at_ >= kAcceptorWaits;
    confirmed_ = size(reached_) + 1 >= configuration_.majority() || waited;
  }
  counters_[HistoryCounter::kUnconfirmed].set(!confirmed_);
}

void HistoryCheck::refuse(Refusal refusal) {
  if (refusal_ == Refusal::kNone) refusal_ = refusal;
  confirmed_ = false;
  reached_ = {};
  counters_[HistoryCounter::kRefused].set(1);
}

void HistoryCheck::tick(NodeId self, Nanos now, Effects& effects) {
  if (now < ask_at_ && raw(awaited_) == 0) return;
  follow_configuration();
  started_at_ = std::min(started_at_, now);
  const auto acceptors = static_cast<std::uint32_t>(configuration_.acceptors.size());
  for (std::uint32_t i = 0; i < acceptors; ++i) {
    if (now - peers_[i].heard_at >= kForgetAfter) forget(i);
    if (has(awaited_, i)) compare(i);
  }
  conclude(now);
  if (now < ask_at_) return;
  ask_at_ = now + (confirmed_ ? kAskEvery : kAskWhileStarting);
  if (asked_below_ != history_.mark().below) behind_ = {};
  asked_below_ = history_.mark().below;
  for (const Member& acceptor : configuration_.acceptors) {
    if (acceptor.id == self) continue;
    effects.send_now(acceptor.endpoint, MessageType::kHistoryAsk, HistoryAsk{raw(asked_below_)});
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

namespace annulus::dataplane {

template <>
const std::array<const char*, static_cast<std::size_t>(consensus::HistoryCounter::kCount)>
    CounterNames<consensus::HistoryCounter>::names = {"unconfirmed", "conflicts", "refused",
                                                      "compared"};

}  // namespace annulus::dataplane
