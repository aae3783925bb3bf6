#include "consensus/verification/history_witness.h"

#include <algorithm>

namespace annulus::consensus {
namespace {

/// A busy log refuses reads.
constexpr Nanos kReadAnchorAgain = 100 * kMillisecond;

bool has_copied_log(const AcceptorLog* log) { return log != nullptr && log->recovered().is_copy; }

/// What an acceptor tells a node that compares its history with its own.
HistoryAnswer history_answer(const Acceptor& acceptor, const Configuration& members,
                             const Received& in) {
  const InstanceWindow& window = acceptor.window();
  const AcceptorStorage& storage = acceptor.storage();
  const OrderMark mark = window.history().mark();
  const Instance asked{message<HistoryAsk>(in.frame).below.get()};
  // A value counts as chosen before it is durable, and a CopyCheck must not rely on it until then.
  // After a crash, the mark may therefore also lie beyond the values that the log has.
  const bool is_writing = asked <= mark.below && (asked > window.chosen_below() ||
                                                  storage.writes().writes_accept_below(asked));
  return {.asked_below = raw(asked),
          .below = raw(mark.below),
          .hash = raw(mark.hash),
          .accepted_below = raw(window.accepted_below()),
          .complete = shares_epoch(in, members) && storage.knows_all_accepts() && !is_writing};
}

/// Values that were accepted at earlier ballots may never have been decided, and do not count.
CopyCheck::Age age_of(const Acceptor& acceptor) {
  const InstanceWindow& window = acceptor.window();
  Instance below = window.accepted_below();
  for (; below > window.chosen_below(); below = below - 1) {
    const InstanceWindow::Accepted held = window.accepted(below - 1);
    if (held.chosen || held.ballot >= acceptor.promised()) break;
  }
  return {acceptor.promised(), below};
}

/// Whether the message has a decided value where the window holds another one at a ballot no lower,
/// which cannot happen within one history.
bool contradicts(const ValueMessage& m, const InstanceWindow& window) {
  const InstanceWindow::Accepted held = window.accepted(Instance{m.instance.get()});
  return m.chosen == 1 && held.ballot >= Ballot{m.ballot.get()} &&
         *held.value != from_wire(m.value);
}

}  // namespace

HistoryWitness::HistoryWitness(const Configuration& members, Acceptor& acceptor, AcceptorLog* log)
    : members_(members),
      acceptor_(acceptor),
      log_(log),
      check_(members, acceptor.window().history(), HistoryCheck::Role::kAcceptor),
      copy_check_(members, has_copied_log(log)) {}

void HistoryWitness::tick_copy_check(NodeId self, Nanos now, Effects& effects) {
  const CopyCheck::Length length{acceptor_.window().accepted_below(),
                                 check_.history().mark().below};
  copy_check_.tick(self, {age_of(acceptor_), length}, now, effects);
  if (copy_check_.verdict() != CopyCheck::Verdict::kPromises) return;
  acceptor_.renew_promise(copy_check_.highest_promise(), effects);
  // Until the promise is durable, the log has to be a copy again after a crash.
  if (!acceptor_.storage().promise_durable()) return;
  copy_check_.on_promise_durable();
  log_->adopt_copy();
}

bool HistoryWitness::admits(const Received& in, bool is_member, Nanos now, Effects& effects) {
  DCHECK(acceptor_.storage().keeps_all());
  const bool asks = in.type == MessageType::kHistoryAsk;
  const bool answers = in.type == MessageType::kHistoryAnswer;
  // A replica's question has no anchor. Replicas and clients may be late to hear of new members.
  const bool from_acceptor = answers || in.type == MessageType::kConfiguration ||
                             (asks && message<HistoryAsk>(in.frame).anchor.instance != 0);
  if (in.type == MessageType::kJoin ||
      (from_acceptor && in.frame.header->config_epoch != members_.epoch)) {
    check_.on_other_members();
  }
  if (copy_check_.waits()) copy_check_.on_answer(in, now);
  if (answers) {
    const Anchor& anchor = message<HistoryAnswer>(in.frame).anchor;
    check_.on_answer(in, now, look_up(anchor, now, effects));
  } else if (asks && is_member) {
    on_ask(in, now, effects);
  } else if (in.type == MessageType::kValue &&
             contradicts(message<ValueMessage>(in.frame), acceptor_.window())) {
    check_.on_other_value(in, now);
  }
  return !check_.conflicts(in);
}

void HistoryWitness::on_ask(const Received& in, Nanos now, Effects& effects) {
  HistoryAnswer answer = history_answer(acceptor_, members_, in);
  const Anchor& anchor = message<HistoryAsk>(in.frame).anchor;
  answer.starting = confirmed() ? 0 : 1;
  if (copy_check_.waits()) answer.complete = 0;
  answer.verdict = static_cast<std::uint8_t>(
      check_.hash_differs(in) ? AnchorVerdict::kDiffers : look_up(anchor, now, effects));
  answer.anchor = own_anchor();
  if (is_copy_ask(message<HistoryAsk>(in.frame))) {
    const CopyCheck::Age age = age_of(acceptor_);
    effects.send_now(
        in.from, MessageType::kHistoryAnswer,
        CopyAnswer{answer, raw(age.promised), raw(age.voted_below), copy_check_.waits()});
  } else if (founders_ && is_founding_ask(message<HistoryAsk>(in.frame))) {
    effects.send_now(in.from, MessageType::kHistoryAnswer,
                     FoundingAnswer{.head = answer, .founders = *founders_, .is_founded = 1});
  } else {
    effects.send_now(in.from, MessageType::kHistoryAnswer, answer);
  }
}

Anchor HistoryWitness::own_anchor() const {
  // No-ops are all alike, so they tell no two histories apart.
  for (Instance i = acceptor_.window().chosen_below() - 1; i >= kFirstInstance; i = i - 1) {
    const InstanceWindow::Accepted held = acceptor_.window().accepted(i);
    if (!held.chosen) break;
    if (!held.value->noop()) return {raw(i), held.value->content_hash};
  }
  return {};
}

AnchorVerdict HistoryWitness::look_up(const Anchor& anchor, Nanos now, Effects& effects) {
  const Instance instance{anchor.instance.get()};
  if (instance >= acceptor_.window().chosen_below()) return AnchorVerdict::kOpen;
  if (instance < acceptor_.window().trimmed_below()) return AnchorVerdict::kFits;
  const auto verdict = [&](std::uint64_t content_hash) {
    return content_hash == anchor.content_hash ? AnchorVerdict::kFits : AnchorVerdict::kDiffers;
  };
  const InstanceWindow::Accepted held = acceptor_.window().accepted(instance);
  if (held.chosen) return verdict(held.value->content_hash);
  if (acceptor_.storage().log_repair().lost(instance)) return AnchorVerdict::kFits;
  Read* read = std::ranges::find(reads_, instance, &Read::instance);
  if (read == reads_.end()) {
    read = &reads_[next_read_++ % reads_.size()];
    *read = {.instance = instance, .asked_at = now - kReadAnchorAgain};
  }
  if (read->done) return read->lost ? AnchorVerdict::kFits : verdict(read->content_hash);
  if (now - read->asked_at >= kReadAnchorAgain) {
    read->asked_at = now;
    effects.read({.instance = instance, .fragments = 0});
  }
  return AnchorVerdict::kOpen;
}

void HistoryWitness::on_read(const LogValue& value) {
  Read* const read = std::ranges::find(reads_, value.wanted.instance, &Read::instance);
  if (read == reads_.end()) return;
  read->done = true;
  read->lost = value.ballot == kNoBallot;
  read->content_hash = value.value.content_hash;
}

}  // namespace annulus::consensus
