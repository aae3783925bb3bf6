#include "consensus/verification/history_witness.h"

#include <algorithm>

namespace annulus::consensus {
namespace {

/// A busy log refuses reads.
constexpr Nanos kReadAnchorAgain = 100 * kMillisecond;

bool has_copied_log(const AcceptorLog* log) { return log != nullptr && log->recovered().is_copy; }

}  // namespace

HistoryWitness::HistoryWitness(const Configuration& members, Acceptor& acceptor, AcceptorLog* log)
    : members_(members),
      acceptor_(acceptor),
      log_(log),
      check_(members, acceptor.history(), HistoryCheck::Role::kAcceptor),
      copy_check_(members, has_copied_log(log)) {}

void HistoryWitness::tick_copy_check(NodeId self, Nanos now, Effects& effects) {
  const CopyCheck::Length own{acceptor_.accepted_below(), check_.history().mark().below};
  copy_check_.tick(self, own, now, effects);
  if (!copy_check_.waits()) log_->adopt_copy();
}

bool HistoryWitness::admits(const Received& in, bool is_member, Nanos now, Effects& effects) {
  DCHECK(acceptor_.keeps_all());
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
  } else if (in.type == MessageType::kValue && acceptor_.contradicted_by(in)) {
    check_.on_other_value(in, now);
  }
  return !check_.conflicts(in);
}

void HistoryWitness::on_ask(const Received& in, Nanos now, Effects& effects) {
  HistoryAnswer answer = acceptor_.history_answer(in);
  const Anchor& anchor = message<HistoryAsk>(in.frame).anchor;
  answer.starting = confirmed() ? 0 : 1;
  if (copy_check_.waits()) answer.complete = 0;
  answer.verdict = static_cast<std::uint8_t>(
      check_.hash_differs(in) ? AnchorVerdict::kDiffers : look_up(anchor, now, effects));
  answer.anchor = own_anchor();
  if (founders_ && is_founding_ask(message<HistoryAsk>(in.frame))) {
    effects.send_now(in.from, MessageType::kHistoryAnswer,
                     FoundingAnswer{.head = answer, .founders = *founders_, .is_founded = 1});
  } else {
    effects.send_now(in.from, MessageType::kHistoryAnswer, answer);
  }
}

Anchor HistoryWitness::own_anchor() const {
  // No-ops are all alike, so they tell no two histories apart.
  for (Instance i = acceptor_.chosen_below() - 1; i >= kFirstInstance; i = i - 1) {
    const Acceptor::Accepted held = acceptor_.accepted(i);
    if (!held.chosen) break;
    if (!held.value->noop()) return {raw(i), held.value->content_hash};
  }
  return {};
}

AnchorVerdict HistoryWitness::look_up(const Anchor& anchor, Nanos now, Effects& effects) {
  const Instance instance{anchor.instance.get()};
  if (instance >= acceptor_.chosen_below()) return AnchorVerdict::kOpen;
  if (instance < acceptor_.trimmed_below()) return AnchorVerdict::kFits;
  const auto verdict = [&](std::uint64_t content_hash) {
    return content_hash == anchor.content_hash ? AnchorVerdict::kFits : AnchorVerdict::kDiffers;
  };
  const Acceptor::Accepted held = acceptor_.accepted(instance);
  if (held.chosen) return verdict(held.value->content_hash);
  if (acceptor_.log_repair().lost(instance)) return AnchorVerdict::kFits;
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
