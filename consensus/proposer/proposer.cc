#include "consensus/proposer/proposer.h"

#include <algorithm>
#include <bit>
#include <utility>

#include "consensus/membership/partitions.h"
#include "consensus/wire/fragments.h"
#include "consensus/wire/long_reply_messages.h"
#include "consensus/wire/read_messages.h"
#include "dataplane/counter_names.h"

namespace annulus::consensus {
namespace {

constexpr Nanos kTimeoutMax = kSecond;
/// A new coordinator is there within milliseconds, so the first attempts do not back off.
constexpr std::uint32_t kAttemptsBeforeBackoff = 8;
/// A cluster that comes back after an outage of any length is found within this time, unless its
/// replies take longer anyway.
constexpr Nanos kBackoffMax = 250 * kMillisecond;
/// Once the target has left this many probes unanswered, the proposer believes acceptors that name
/// the coordinator of a lower ballot.
constexpr std::uint32_t kUnheardMax = 3;
/// The target counts as silent once it has left this many probes unanswered.
constexpr std::uint32_t kUnheardUntilSilent = 8;
/// A query carries its whole value. Up to this size it costs no more than a probe.
constexpr std::uint32_t kCheapQueryBytes = 1'200;
/// A longer value is given the time to cross two links of 100 Mbit/s before it is asked for.
constexpr Nanos kTransferPerByte = 200;
/// How long a QueryDone is waited for at first. The wait grows by as much each time.
constexpr Nanos kQueryDoneWithin = 500 * kMillisecond;

dataplane::LinkState state_of_link(const dataplane::Transport* transport, const Endpoint& peer) {
  return transport == nullptr ? dataplane::LinkState{} : transport->link_state(peer);
}

Nanos retry_interval(Nanos timeout, std::uint32_t attempts) {
  const std::uint32_t doublings = attempts - std::min(attempts, kAttemptsBeforeBackoff);
  return std::min(timeout << std::min(doublings, 8U), std::max(timeout, kBackoffMax));
}

}  // namespace

Proposer::Proposer(const ProposerOptions& options, const Configuration& configuration,
                   const dataplane::Transport* transport)
    : options_(options),
      configuration_(configuration),
      contacts_(configuration.epoch == 0 ? configuration.acceptors : std::vector<Member>()),
      transport_(transport),
      fragment_bytes_(fragment_bytes(options.frame_bytes_max)),
      mask_(options.window - 1),
      values_(options.window),
      repliers_(configuration, options.partitions, options.divided, transport),
      timer_(options.retransmit_after, kTimeoutMax) {
  CHECK(std::has_single_bit(options.window) && options.credit_first > 0);
  CHECK(options.client_server || !configuration.acceptors.empty());
}

void Proposer::on_configuration(const Configuration& before, Nanos now) {
  repliers_.on_configuration();
  if (options_.client_server) return;
  const auto same = configuration_.acceptor_index(before.acceptors[target_].id);
  if (same) {
    target_ = *same;
    return;
  }
  switch_target(configuration_.acceptor_index(coordinator_of(ballot_)).value_or(0), now);
}

NodeId Proposer::target() const {
  return options_.client_server ? configuration_.learners[0].id
                                : configuration_.acceptors[target_].id;
}

Endpoint Proposer::target_endpoint() const {
  return options_.client_server ? configuration_.learners[0].endpoint
                                : configuration_.acceptors[target_].endpoint;
}

bool Proposer::link_has_room() const {
  // Only an outstanding value makes the proposer look for the successor of a dead coordinator.
  return outstanding() == 0 || state_of_link(transport_, target_endpoint()).room_bytes != 0;
}

std::uint16_t Proposer::next_replier(Nanos now, PartitionMask group) {
  return options_.client_server ? 0 : repliers_.next(next_, timer_.timeout(), now, group);
}

std::uint16_t Proposer::next_trusted_replier(Nanos now, PartitionMask group) {
  return options_.client_server ? 0 : repliers_.next_trusted(next_, timer_.timeout(), now, group);
}

void Proposer::propose(const Value& value, Slice bytes, std::uint16_t replier, Nanos now,
                       Effects& effects, Nanos expected) {
  CHECK(can_propose() && value.id.sequence == next_ && value.bytes == bytes.size());
  if (outstanding() == 0) {
    waiting_since_ = now;
    probes_ = 0;
    confirmed_ = true;
    next_due_ = now + timer_.timeout();
  }
  Outstanding& slot = at(next_++);
  slot = {.value = value,
          .bytes = std::move(bytes),
          .replier = replier,
          .expected = expected,
          .done = false};
  counters_[ProposerCounter::kProposed].add();
  send_submit(slot, now, effects);
}

void Proposer::await(std::uint64_t sequence, PartitionMask missing, std::uint32_t repliers) {
  CHECK(outstanding(sequence));
  Outstanding& value = at(sequence);
  value.missing = missing;
  if (intersects(served_by(configuration_, value.replier), missing)) return;
  for (; repliers != 0; repliers &= repliers - 1) {
    const auto other = static_cast<std::uint16_t>(std::countr_zero(repliers));
    if (!intersects(served_by(configuration_, other), missing)) continue;
    value.replier = value.awaited = other;
    value.queries = 0;
    value.measured = value.arriving = false;
    return;
  }
}

void Proposer::send_submit(Outstanding& value, Nanos now, Effects& effects) {
  Submit message{};
  message.oldest = oldest_;
  send_fragments(target_endpoint(), MessageType::kSubmit, message, value.value, value.bytes,
                 fragment_bytes_, effects);
  value.sent_at = value.asked_at = now;
  value.awaited = value.replier;
  value.attempts = 0;
}

// --- The coordinator

/// Returns whether `from` speaks as the coordinator of the ballot that the proposer follows now.
bool Proposer::follow_ballot(NodeId from, Ballot ballot, Nanos now) {
  const NodeId coordinator = coordinator_of(ballot);
  const bool known = ballot == ballot_ && from == target();
  // Whoever told of the present ballot may have died before any other heard of it, or have lost its
  // memory. Then the target names another again and again, or others do while it is silent.
  const bool forgotten = ballot != ballot_ && unheard_ > (from == target() ? 0 : kUnheardMax);
  if (ballot <= highest_ && !forgotten && !known) {
    // Every acceptor answers a probe, and usually confirms the present ballot.
    if (ballot != ballot_) counters_[ProposerCounter::kDropAckStale].add();
    return false;
  }
  if (coordinator != target() || (!known && ballot_ != kNoBallot)) {
    const auto index = configuration_.acceptor_index(coordinator);
    if (options_.client_server || !index) return false;
    counters_[ProposerCounter::kRedirected].add();
    if (ballot > highest_) probes_ = 0;  // A ballot that was named before is no sign of life.
    switch_target(*index, now);
  }
  ballot_ = ballot;
  highest_ = std::max(highest_, ballot);
  return coordinator == from;
}

/// The new target may be dead as well, so it gets no value before it has answered a probe.
void Proposer::switch_target(std::uint32_t acceptor, Nanos now) {
  target_ = acceptor;
  confirmed_ = false;
  unheard_ = 0;
  limit_ = 0;
  ordered_below_ = overtaken_below_ = resend_next_ = oldest_;
  resend_below_ = next_;
  next_due_ = now;
}

void Proposer::on_submit_ack(NodeId from, const SubmitAck& ack, Nanos now) {
  if (ack.epoch != options_.epoch) return counters_[ProposerCounter::kDropAckStale].add();
  if (ack.is_disk_notice() || !follow_ballot(from, Ballot{ack.ballot.get()}, now)) return;
  const std::uint64_t told = std::clamp<std::uint64_t>(ack.received_below, oldest_, next_);
  const std::uint64_t lost_below = std::min<std::uint64_t>(ack.probed_below, next_);
  limit_ = std::max<std::uint64_t>(limit_, ack.limit);
  if (!std::exchange(confirmed_, true)) {
    resend_next_ = told;
    resend_below_ = next_;
  } else if (told < lost_below && (!resending() || told < resend_next_) &&
             at(told).sent_at < probed_at_) {
    // Replies may have shown that some of these were ordered, but by an earlier coordinator.
    counters_[ProposerCounter::kGapResent].add(lost_below - told);
    resend_below_ = resending() ? std::max(resend_below_, lost_below) : lost_below;
    resend_next_ = told;
  }
  const std::uint64_t ordered = std::min<std::uint64_t>(ack.ordered_below, next_);
  for (ordered_below_ = std::max(ordered_below_, oldest_); ordered_below_ < ordered;) {
    at(ordered_below_++).ordered_at = now;
  }
  if (unheard_ > kUnheardUntilSilent) probes_ = at(oldest_).attempts = 0;
  if (std::exchange(unheard_, 0) != 0 || resending()) next_due_ = now;
}

/// Values that were answered are sent again as well, since the coordinator orders without gaps.
/// Returns false if `effects` ran out of room.
bool Proposer::resend(Nanos now, Effects& effects) {
  resend_next_ = std::max(resend_next_, oldest_);
  while (confirmed_ && resend_next_ < std::min(resend_below_, credit_below())) {
    if (effects.room() < Effects::kPerStepMax) return false;
    Outstanding& value = at(resend_next_++);
    value.repeated = true;
    counters_[ProposerCounter::kRetransmitted].add();
    send_submit(value, now, effects);
  }
  return true;
}

/// The first value that may still be on its way. It could arrive after a probe, which bypasses the
/// link's window.
std::uint64_t Proposer::delivered_below() const {
  const dataplane::LinkState link = state_of_link(transport_, target_endpoint());
  const std::uint64_t sent_below = resending() ? resend_next_ : next_;
  std::uint64_t sequence = oldest_;
  while (sequence < sent_below && !link.holds(at(sequence).sent_at)) ++sequence;
  return sequence;
}

Nanos Proposer::probe_if_late(Nanos now, Effects& effects) {
  // An election may have to wait for a lease or for disks, so the probes add at most a quarter to
  // an outage of any length.
  const auto interval = [this] {
    const Nanos waited = probed_at_ - waiting_since_;
    return std::min(retry_interval(timer_.timeout(), probes_),
                    std::max(timer_.timeout(), waited / 4));
  };
  const Nanos due = std::max({waiting_since_, probed_at_, resumed_at_}) + interval();
  const bool greets_new_target = !confirmed_ && unheard_ == 0 && probes_ < kAttemptsBeforeBackoff;
  if (now < due && !greets_new_target) return due;
  const SubmitProbe probe{raw(options_.node), options_.epoch, oldest_, delivered_below()};
  effects.send_now(target_endpoint(), MessageType::kSubmitProbe, probe);
  for (const Member& acceptor : configuration_.acceptors) {
    if (options_.client_server || acceptor.id == target()) continue;
    effects.send_now(acceptor.endpoint, MessageType::kSubmitProbe, probe);
  }
  // A client that was idle may have missed changes of members, and know only ones that are down.
  if (unheard_ >= kUnheardUntilSilent && !options_.client_server && !contacts_.empty()) {
    const Endpoint& contact = contacts_[unheard_ % contacts_.size()].endpoint;
    const bool asked =
        std::ranges::count(configuration_.acceptors, contact, &Member::endpoint) != 0;
    if (!asked && effects.room() != 0) effects.send_now(contact, MessageType::kSubmitProbe, probe);
  }
  counters_[ProposerCounter::kProbes].add();
  if (++unheard_ == kUnheardUntilSilent + 1) counters_[ProposerCounter::kTargetSilent].add();
  probed_at_ = now;
  if (std::min(probes_, unheard_) >= kUnheardMax) outage_at_ = now;
  ++probes_;
  return now + interval();
}

// --- Replies

void Proposer::on_reply(std::uint64_t sequence, const ReplyPart& part, Nanos now) {
  const bool known = sequence != 0 && sequence < next_ && next_ - sequence <= values_.size();
  if (!known || part.replica >= configuration_.learners.size()) return;
  Outstanding& slot = at(sequence);
  // An avoided replica neither sets the timeouts, nor prolongs the wait for its later replies.
  const bool is_avoided = part.is_behind && repliers_.avoid(part.replica, timer_.timeout(), now);
  if (!is_avoided) repliers_.on_reply(part.replica, sequence, !slot.done, now);
  // Neither an outage nor a replica that was away says how long replies usually take.
  const bool usual = !is_avoided && !slot.repeated && slot.sent_at >= outage_at_ &&
                     (!slot.done || now - slot.sent_at < kStandstill);
  if (part.replica == slot.replier && !std::exchange(slot.measured, true) && usual) {
    timer_.record(slot.sent_at, now);
    repliers_.record_delay(part.replica, slot.sent_at, now);
  }
  if (part.more_follows) slot.awaited = part.replica;
  const bool awaited = part.replica == slot.awaited;
  const bool is_long = slot.arriving;
  if (awaited) slot.arriving = part.more_follows;
  if (!is_avoided || part.more_follows || is_long) {
    timer_.on_frame(part.replica, awaited ? slot.asked_at : slot.sent_at, part.more_follows, now);
  }
  if (slot.done) return;
  ordered_below_ = std::max(ordered_below_, sequence + 1);
  // The first reply after an outage ends the backoff.
  if (overtaken_below_ <= oldest_ && oldest_ < sequence) at(oldest_).attempts = 0;
  overtaken_below_ = std::max(overtaken_below_, sequence);
  if (sequence != oldest_) next_due_ = std::min(next_due_, now + timer_.usual_worst());
  next_due_ = std::min(next_due_, now + timer_.timeout());
}

void Proposer::on_query_done(std::uint64_t sequence, NodeId replica, const Endpoint& from,
                             Nanos now) {
  const auto& learners = configuration_.learners;
  if (const auto at = std::ranges::find(learners, from, &LearnerMember::endpoint);
      replica == kNoNode && at != learners.end()) {
    replica = at->id;
  }
  const auto index = configuration_.learner_index(replica);
  if (!outstanding(sequence) || (!index && !options_.client_server)) return;
  at(sequence).busy &= ~(1U << (options_.client_server ? 0 : *index));
  next_due_ = std::min(next_due_, now + timer_.timeout());
}

void Proposer::on_replied(std::uint64_t sequence, Nanos now) {
  counters_[ProposerCounter::kReplied].add();
  if (sequence == oldest_) {
    waiting_since_ = now;
    probes_ = 0;
  }
  finish(sequence);
  if (outstanding() != 0 && repliers_.suspects(at(oldest_).replier)) next_due_ = now;
}

void Proposer::abandon(std::uint64_t sequence) {
  counters_[ProposerCounter::kAbandoned].add();
  finish(sequence);
}

void Proposer::finish(std::uint64_t sequence) {
  CHECK(outstanding(sequence));
  at(sequence).done = true;
  while (oldest_ < next_ && at(oldest_).done) at(oldest_++).bytes.reset();
}

bool Proposer::reply_is_arriving(std::uint64_t sequence, Nanos now) const {
  const Outstanding& value = at(sequence);
  const dataplane::LinkState link =
      state_of_link(transport_, configuration_.learners[value.awaited].endpoint);
  return value.arriving && now < timer_.late_at(value.awaited, link, value.asked_at, 0);
}

/// kNever if the value waits for the coordinator to say that it is ordered.
Nanos Proposer::reply_late_at(const Outstanding& value, Nanos now) {
  const std::uint64_t sequence = value.value.id.sequence;
  const bool cheap = value.value.bytes <= kCheapQueryBytes;
  const bool ordered = sequence < ordered_below_;
  if (!ordered && !cheap && unheard_ <= kUnheardUntilSilent) return kNever;
  const bool overtaken = sequence < overtaken_below_;
  Nanos since = std::max({value.asked_at, resumed_at_, overtaken ? 0 : value.ordered_at});
  Nanos wait = overtaken && value.queries == 0 ? timer_.usual_worst()
                                               : retry_interval(timer_.timeout(), value.attempts);
  if (!overtaken && !repliers_.suspects(value.replier)) {
    // Nothing points at the replica, so the value or its reply may just be on a slow link.
    since = std::max(since, waiting_since_);
    wait = std::max(wait, options_.retransmit_after) + value.value.bytes * kTransferPerByte;
  }
  if (now < since + wait) return since + wait;
  const dataplane::LinkState replica =
      state_of_link(transport_, configuration_.learners[value.awaited].endpoint);
  const auto in_transit = [](const dataplane::LinkState& link, Nanos sent_at) {
    return link.holds(sent_at) && !link.silent;
  };
  const bool not_arrived =
      (!ordered && in_transit(state_of_link(transport_, target_endpoint()), value.sent_at)) ||
      (value.queries != 0 && in_transit(replica, value.asked_at));
  const Nanos late_at = not_arrived ? now + timer_.timeout()
                                    : timer_.late_at(value.awaited, replica, value.asked_at, since);
  if (now < late_at) counters_[ProposerCounter::kSlow].add();
  return late_at;
}

/// Replicas that are silent may all be executing a slow read. Further queries, and the reordering
/// that follows them, would each have it executed once more.
bool Proposer::waits_for_busy_replicas(Outstanding& value, Nanos now) const {
  if (value.busy == 0) return false;
  if (now < value.busy_until) {
    return options_.client_server || !repliers_.can_do_without(value.busy, value.missing);
  }
  value.busy = 0;
  ++value.busy_timeouts;
  return false;
}

Nanos Proposer::query_if_late(Outstanding& value, Nanos now, Effects& effects) {
  const Nanos due = reply_late_at(value, now);
  if (now < due) return due;
  if (waits_for_busy_replicas(value, now)) return value.busy_until;
  if (effects.room() < Effects::kPerStepMax) return now;
  if (value.expected != 0 && value.queries == 0) {
    const Nanos until =
        options_.busy->wait_until(value.awaited, value.asked_at, value.expected, now, effects);
    if (now < until) return until;
  }
  if (++value.queries == 1 && !options_.client_server) {
    if (repliers_.suspect(value.replier, timer_.timeout(), now)) {
      counters_[ProposerCounter::kSuspected].add();
    }
    if (value.value.id.sequence < overtaken_below_) counters_[ProposerCounter::kOvertaken].add();
  }
  std::uint32_t turn = value.queries;
  do {
    value.awaited =
        options_.client_server ? 0 : repliers_.for_query(value.replier, turn++, value.missing);
  } while ((value.busy >> value.awaited & 1U) != 0);
  value.busy |= 1U << value.awaited;
  value.busy_until = now + kQueryDoneWithin * (value.busy_timeouts + 1);
  value.asked_at = now;
  value.arriving = false;
  send_fragments(configuration_.learners[value.awaited].endpoint, MessageType::kQuery, Query{},
                 value.value, value.bytes, fragment_bytes_, effects);
  counters_[ProposerCounter::kQueries].add();
  return now + retry_interval(timer_.timeout(), ++value.attempts);
}

Nanos Proposer::poll(Nanos now, Effects& effects) {
  if (outstanding() == 0) return next_due_ = kNever;
  if (now < next_due_) return next_due_;
  // If this process did not run for long, those that are to answer may not have run either.
  if (stood_still(next_due_, now)) resumed_at_ = now;
  if (!resend(now, effects) || effects.room() < kAcceptorsMax) return next_due_ = now;
  next_due_ = probe_if_late(now, effects);
  // Values are ordered in sequence, so only the oldest and those that were overtaken can be late.
  const std::uint64_t watched_below = std::max(oldest_ + 1, overtaken_below_);
  for (std::uint64_t sequence = oldest_; sequence < watched_below; ++sequence) {
    if (at(sequence).done) continue;
    next_due_ = std::min(next_due_, query_if_late(at(sequence), now, effects));
  }
  return next_due_;
}

}  // namespace annulus::consensus

COUNTER_NAMES(consensus::ProposerCounter, "proposed", "replied", "abandoned", "retransmitted",
              "gap_resent", "redirected", "target_silent", "probes", "queries", "overtaken", "slow",
              "suspected", "drop_ack_stale");
