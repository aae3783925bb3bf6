#include "consensus/acceptor/acceptor_repair.h"

#include <bit>

namespace annulus::consensus {
namespace {

/// A change of members holds up the clients' values. They get the coordinator's port for this long,
/// before a new member's backlog competes with them.
constexpr Nanos kQuietAfterJoin = 10 * kMillisecond;
/// So few values hold nobody up, and the cluster lacks the new member's vote until it has them.
constexpr std::uint64_t kQuickBacklogMax = 64;

}  // namespace

AcceptorRepair::AcceptorRepair(const Configuration& configuration, const AcceptorOptions& options,
                               InstanceWindow& window, AcceptorStorage& storage, Alarm& alarm,
                               dataplane::BufferPool& pool, AcceptorCounters& counters)
    : configuration_(configuration),
      window_(window),
      storage_(storage),
      alarm_(alarm),
      pool_(pool),
      counters_(counters),
      fragment_bytes_(options.fragment_bytes) {}

/// It pulls what it lacks at once, because no other node may have anything to send.
void AcceptorRepair::on_restored(bool has_lost_values) {
  overdue_.raise(std::max(window_.seen_below(), known_decided()));
  if (has_lost_values || window_.chosen_below() < known_decided()) alarm_.schedule(0);
}

void AcceptorRepair::on_admitted(Nanos now) {
  overdue_.raise(configuration_.from);
  if (configuration_.from > configuration_.base + kQuickBacklogMax) {
    fetches_from_ = now + kQuietAfterJoin;
  }
  alarm_.schedule(now);
}

void AcceptorRepair::set_newer(const Configuration* newer) {
  newer_ = newer;
  if (newer == nullptr) return;
  CHECK(newer->epoch > configuration_.epoch);
  overdue_.raise(newer->from);
  alarm_.schedule(0);
}

// --- Pulling

std::optional<Instance> AcceptorRepair::begin_tick(const Asker& asker, Nanos now,
                                                   Effects& effects) {
  if (now < fetches_from_ && !storage_.settled()) {
    alarm_.schedule(fetches_from_);
    return std::nullopt;
  }
  asked_ = 0;
  alarm_.schedule(storage_.log_repair().tick(asker.self, asker.promised, now, effects));
  const Instance known = std::max(window_.seen_below(), known_decided());
  overdue_.tick(known, now);
  return std::min(known, window_.chosen_below() + kUndecidedMax);
}

void AcceptorRepair::pull_if_missing(Slot& slot, const Asker& asker, Nanos now, Effects& effects) {
  if (slot.chosen || configuration_.acceptors.size() == 1) return;
  const bool decided = slot.instance < known_decided();
  const bool missing =
      slot.ballot == kNoBallot || slot.incoming.partial() || (slot.parked() && !decided);
  // If it was decided at another ballot than that of the value held, it may be another value.
  const bool doubtful = decided && !window_.decided().covers(slot.instance, slot.ballot);
  if (!missing && !doubtful) return;
  if (slot.instance >= overdue_.below()) return watch_gap();
  // If too much is on its way, the next answer that arrives schedules another tick.
  if (!may_ask(slot)) return;
  // Answers come in order, so nothing is asked for again while they keep coming.
  const auto again_at = [&] {
    if (slot.answer_useless) return slot.asked_at + (kMillisecond << std::min(slot.pulls - 1, 5U));
    return std::max(slot.asked_at, answered_at_) + retry_again_after(slot.pulls - 1);
  };
  if (slot.pulls == 0 || again_at() <= now) pull(slot, asker, now, effects);
  alarm_.schedule(again_at());
}

/// Reserves room for the answer among the fragments that are on their way, if there is any.
bool AcceptorRepair::may_ask(const Slot& slot) {
  const std::uint32_t wanted =
      slot.incoming.partial() ? static_cast<std::uint32_t>(std::popcount(slot.incoming.missing()))
                              : fragments_usual_;
  if (asked_ > 0 && asked_ + wanted > kAskedMax) return false;
  asked_ += wanted;
  return true;
}

/// It first asks an acceptor that must hold the value: the sender of its votes, or its coordinator.
/// Those may be gone, so it also asks the others in turn, including members of a newer
/// configuration.
Endpoint AcceptorRepair::whom_to_ask(const Slot& slot, const Asker& asker) const {
  const auto& members = configuration_.acceptors;
  DCHECK(members.size() > 1);
  if (slot.pulls % 2 == 0) {
    if (slot.parked()) return members[slot.votes_from].endpoint;
    const Ballot proposed = std::max(slot.incoming_ballot, asker.promised);
    const auto coordinator = configuration_.acceptor_index(coordinator_of(proposed));
    if (coordinator && *coordinator != asker.self) return members[*coordinator].endpoint;
  }
  const std::uint32_t turn = slot.pulls / 2;
  if (newer_ != nullptr && turn % 2 == 0) {
    const Member& newer = newer_->acceptors[turn / 2 % newer_->acceptors.size()];
    if (newer.id != members[asker.self].id) return newer.endpoint;
  }
  const auto count = static_cast<std::uint32_t>(members.size());
  return members[(asker.self + 1 + turn % (count - 1)) % count].endpoint;
}

void AcceptorRepair::pull(Slot& slot, const Asker& asker, Nanos now, Effects& effects) {
  // If another ballot has decided the instance, the fragments here may be of the wrong value.
  const bool partial =
      slot.incoming.partial() &&
      (slot.instance >= known_decided() || slot.incoming_ballot == window_.decided().ballot);
  counters_[partial ? AcceptorCounter::kFragmentsPulled : AcceptorCounter::kValuesPulled].add();
  effects.pull_value(whom_to_ask(slot, asker), asker.promised, slot.instance,
                     partial ? slot.incoming.missing() : ~std::uint64_t{0});
  slot.asked_at = now;
  ++slot.pulls;
  slot.answer_useless = false;
}

bool AcceptorRepair::take_lost_value(const Received& in, Effects& effects) {
  const auto& m = message<ValueMessage>(in.frame);
  const Instance instance{m.instance.get()};
  const Slot& held = window_.slot(instance);
  if (instance >= window_.held_from() && (held.instance != instance || held.in_memory())) {
    return false;
  }
  LogRepair::Fetch* const fetch = storage_.log_repair().find(instance);
  if (fetch == nullptr) return false;
  const Value value = from_wire(m.value);
  if (m.chosen != 1 || !storage_.can_keep(value)) return true;
  if (!fetch->assembly.started() || fetch->assembly.value() != value) fetch->assembly.start(value);
  if (fetch->assembly.add(value, from_wire(m.fragment), in.frame.payload,
                          in.frame.header->payload_hash, pool_) != AssemblyOutcome::kComplete) {
    return true;
  }
  counters_[AcceptorCounter::kValuesMended].add();
  effects.keep({storage_.writes().add_value(value), instance, Ballot{m.ballot.get()},
                window_.chosen_below(), value, fetch->assembly.bytes()});
  *fetch = {};
  alarm_.schedule(0);
  return true;
}

void AcceptorRepair::on_trimmed(const Trimmed& trimmed, Nanos now) {
  window_.skip_to(Instance{trimmed.trimmed_below.get()});
  storage_.log_repair().forget_below(window_.trimmed_below());
  storage_.advance_chosen();
  watch_decided();
  alarm_.schedule(now);  // What follows may be missing as well.
}

// --- Answering

void AcceptorRepair::send_or_read(const LogRead& wanted, Effects& effects) {
  const Slot& slot = window_.slot(wanted.instance);
  const bool held = slot.has_accepted(wanted.instance);
  if (held && slot.in_memory()) {
    send_value(wanted, slot.ballot, slot.chosen, slot.held.value(), slot.held.bytes(), effects);
  } else if (storage_.keeps_all() && (held || wanted.instance < window_.held_from())) {
    effects.read(wanted);
  }
}

void AcceptorRepair::on_read(const LogValue& read, Effects& effects) {
  const Instance instance = read.wanted.instance;
  if (read.ballot == kNoBallot) {  // The log has lost the value.
    const bool is_needed = instance >= window_.trimmed_below();
    if (is_needed && storage_.log_repair().add(instance)) alarm_.schedule(0);
    return;
  }
  counters_[AcceptorCounter::kValuesFromLog].add();
  send_value(read.wanted, read.ballot, instance < window_.chosen_below(), read.value, read.bytes,
             effects);
}

/// It does not wait for the log, because the value stands for its proposal or its decision, and not
/// for a vote of this acceptor.
void AcceptorRepair::send_value(const LogRead& wanted, Ballot ballot, bool chosen,
                                const Value& value, const Slice& bytes, Effects& effects) {
  ValueMessage m{.instance = raw(wanted.instance),
                 .ballot = raw(ballot),
                 .value = to_wire(value),
                 .decided = to_wire(window_.decided()),
                 .chosen = chosen};
  const std::uint32_t count = cut(value.bytes, fragment_bytes_, 0).count;
  for (std::uint32_t i = 0; i < count; ++i) {
    if ((wanted.fragments >> i & 1) == 0) continue;
    const Fragment fragment = cut(value.bytes, fragment_bytes_, i);
    m.fragment = to_wire(fragment);
    effects.send_now(wanted.to, MessageType::kValue, m).attach(value, bytes, fragment);
    counters_[AcceptorCounter::kPulledValuesSent].add();
  }
}

}  // namespace annulus::consensus
