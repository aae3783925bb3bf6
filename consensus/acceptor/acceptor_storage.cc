#include "consensus/acceptor/acceptor_storage.h"

namespace annulus::consensus {
namespace {

/// A coordinator repeats a refused proposal many times, and is answered only this often.
constexpr Nanos kRefuseAgain = 10 * kMillisecond;
constexpr std::uint32_t kNearlyFull = 95;  // percent of a log

}  // namespace

AcceptorStorage::AcceptorStorage(const Configuration& configuration, const AcceptorOptions& options,
                                 InstanceWindow& window, dataplane::BufferPool& pool,
                                 AcceptorCounters& counters)
    : configuration_(configuration),
      window_(window),
      pool_(pool),
      counters_(counters),
      has_log_(options.durable),
      writes_(options.durable ? options.retain : 0) {}

bool AcceptorStorage::restore(const RecoveredAcceptor& recovered) {
  CHECK(has_log_ && writes_.last() == 0);
  chosen_kept_ = recovered.chosen_below;
  const std::optional<InstanceRange> relearn = log_repair_.restore(recovered);
  window_.restore(recovered, relearn, pool_);
  return relearn || log_repair_.has_queued();
}

void AcceptorStorage::keep_promise(Ballot ballot, Effects& effects) {
  CHECK(ballot != kNoBallot);
  if (!has_log_) return;
  // An acceptor that has taken part must still be settled after a restart.
  const Instance known = settled() ? configuration_.from : kFirstInstance;
  effects.keep({.number = writes_.add_promise(), .ballot = ballot, .chosen_below = known});
}

bool AcceptorStorage::can_keep(const Value& value) {
  if (!has_log_) return true;
  if (!writes_.has_space(value)) {
    counters_[AcceptorCounter::kDropLogFull].add();
    return false;
  }
  if (writes_.busy()) {
    counters_[AcceptorCounter::kDropLogBusy].add();
    return false;
  }
  return true;
}

void AcceptorStorage::keep_accept(Slot& slot, Ballot ballot, const Route& route, Nanos now,
                                  Effects& effects) {
  DCHECK(slot.instance < window_.chosen_below() + kUndecidedMax);
  counters_[AcceptorCounter::kPhase2AAccepted].add();
  slot.incoming.reset();
  slot.incoming_ballot = kNoBallot;
  slot.ballot = ballot;
  slot.route = route;
  slot.pulls = 0;
  slot.accepted_at = now;
  window_.note_accepted(slot);
  if (!has_log_) return;
  const Value& value = slot.held.value();
  slot.number = writes_.add_accept(slot.instance, value);
  effects.keep(
      {slot.number, slot.instance, ballot, window_.chosen_below(), value, slot.held.bytes()});
}

/// Without an answer, the coordinator would conclude that nobody hears it, and resign. The next one
/// would meet the same full log. The message reveals the promise, so that must be durable.
void AcceptorStorage::refuse_if_full(const Value& value, Ballot ballot, Ballot promised,
                                     const Route& route, Nanos now, Effects& effects) {
  if (!has_log_ || writes_.has_space(value) || now < refuse_at_ || !promise_durable()) return;
  refuse_at_ = now + kRefuseAgain;
  effects.send_now(configuration_.acceptors[route.coordinator()].endpoint, MessageType::kReject,
                   Reject{raw(promised), raw(ballot)});
}

/// A log learns what is chosen with the next accept, and a full log gets none. Its last values
/// would be proposed and logged again after each restart, until the reserve is gone. So a promise,
/// which takes no space, carries the news.
void AcceptorStorage::keep_chosen(const LogProgress& progress, Ballot promised, Effects& effects) {
  if (progress.full < kNearlyFull && progress.space >= 2 * log_reserve(pool_.capacity())) return;
  if (chosen_kept_ >= window_.chosen_below() || promised == kNoBallot) return;
  if (!writes_.is_durable(writes_.last()) || effects.room() < Effects::kPerStepMax) return;
  chosen_kept_ = window_.chosen_below();
  effects.keep({.number = writes_.add(), .ballot = promised, .chosen_below = chosen_kept_});
}

void AcceptorStorage::advance_chosen() {
  const bool knew = window_.chosen_below() >= configuration_.from;
  window_.advance_chosen(writes_.durable());
  if (!knew && window_.chosen_below() >= configuration_.from) settled_at_ = writes_.last();
}

/// It tries to trim even if the report is no news. It may have learned only now that those
/// instances are chosen, and while the log is full no replica may ever report more.
void AcceptorStorage::on_held(std::uint32_t learner, std::uint64_t epoch, Instance below,
                              Nanos now) {
  if (!has_log_) return;
  retention_.on_held(learner, epoch, below, now);
  trim_log(now);
}

void AcceptorStorage::trim_log(Nanos now) {
  const Instance below = retention_.trim_limit(now);
  if (below <= window_.trimmed_below()) return;
  CHECK(below <= window_.chosen_below());
  window_.trim(below);
  log_repair_.forget_below(below);
}

void AcceptorStorage::mark(Instance from) {
  const Instance chosen_below = window_.chosen_below();
  const Slot& slot = window_.slot(chosen_below);
  // The window does not advance past a chosen configuration until the node has adopted it.
  const bool holds_configuration =
      chosen_below + 1 == from && slot.instance == chosen_below && slot.chosen;
  marked_ = writes_.last();
  marked_below_ = holds_configuration ? from : chosen_below;
}

void AcceptorStorage::keep_configuration(const Slice& bytes, Effects& effects) {
  CHECK(has_log_ && marked_durable());
  effects.keep({.number = writes_.add_promise(), .chosen_below = marked_below_, .bytes = bytes});
}

void AcceptorStorage::on_configuration(Nanos now) {
  if (has_log_) trim_log(now);
  if (window_.chosen_below() < configuration_.from) return;
  settled_at_ = marked_below_ >= configuration_.from ? marked_ : writes_.last();
}

}  // namespace annulus::consensus
