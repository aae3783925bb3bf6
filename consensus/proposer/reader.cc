#include "consensus/proposer/reader.h"

#include <algorithm>
#include <bit>
#include <utility>
#include <vector>

#include "consensus/membership/partitions.h"
#include "consensus/wire/fragments.h"
#include "consensus/wire/read_messages.h"
#include "dataplane/counter_names.h"

namespace annulus::consensus {
namespace {

// The order answers, too: it is not worth waiting longer for a replica.
constexpr Nanos kReadTimeoutMax = 100 * kMillisecond;
// How long a replica that was late is left in peace: first, and at most. One that will never answer
// costs one batch of reads in that time its patience.
constexpr Nanos kAvoidFirst = kMillisecond;
constexpr Nanos kAvoidMax = 10 * kSecond;
constexpr Nanos kAvoidGrowth = 4;
constexpr Nanos kAvoidBehind = 200 * kMillisecond;  // at least, for one that says that it is behind
constexpr Nanos kReadBackoffMax = 250 * kMillisecond;

}  // namespace

Reader::Reader(const ReaderOptions& options, const Configuration& configuration,
               const dataplane::Transport* transport)
    : options_(options),
      configuration_(configuration),
      transport_(transport),
      answerers_(transport),
      timer_(options.answer_within, kReadTimeoutMax) {
  find_answerers();
}

void Reader::find_answerers() {
  std::vector<std::uint16_t> found;
  for (std::uint16_t i = 0; i < configuration_.learners.size(); ++i) {
    const LearnerMember& learner = configuration_.learners[i];
    const bool holds =
        contains(configuration_.merge.outcome_for(learner.partitions), options_.partitions);
    if (learner.id != kNoNode && holds) found.push_back(i);
  }
  answerers_.assign(std::move(found), configuration_);
}

bool Reader::serves(std::uint16_t replica, PartitionMask group) const {
  return contains(served_by(configuration_, replica), group);
}

bool Reader::hopeful(Nanos now, PartitionMask group) const {
  return std::ranges::any_of(answerers_.replicas(), [&](std::uint16_t replica) {
    return avoided_until_[replica] <= now && serves(replica, group);
  });
}

/// The next in turn that is not avoided. One that was is tried by one batch; the others go on
/// avoiding it until it answers.
std::uint16_t Reader::choose(PartitionMask group, Nanos now) {
  if (local_ != kNobody && avoided_until_[local_] == 0 && serves(local_, group)) return local_;
  const auto replica = answerers_.next(
      [&](std::uint16_t one) { return avoided_until_[one] <= now && serves(one, group); }, group);
  if (!replica) return kNobody;
  if (avoided_until_[*replica] != 0) avoided_until_[*replica] = now + avoided_for_[*replica];
  return *replica;
}

void Reader::on_late(const Batch& batch, Nanos now) {
  const std::uint16_t replica = batch.replica;
  if (batch.sent_at < late_at_[replica]) return;  // says nothing new
  late_at_[replica] = now;
  avoided_for_[replica] = std::clamp(kAvoidGrowth * avoided_for_[replica], kAvoidFirst, kAvoidMax);
  avoided_until_[replica] = now + avoided_for_[replica];
}

std::uint64_t Reader::begin(PartitionMask group) {
  CHECK(used_ != ~std::uint64_t{0});
  const auto place = static_cast<std::uint32_t>(std::countr_one(used_));
  Batch& batch = batches_[place];
  batch.sequence = kMark | ++begun_ * kWindow | place;
  batch.replica = kNobody;
  batch.due = kNever;
  batch.repeated = false;
  batch.sends = 0;
  batch.stale_from = {};
  batch.group = group;
  used_ |= place_bit(batch.sequence);
  return batch.sequence;
}

void Reader::send(const Value& value, Slice bytes, std::uint16_t replica, Nanos now,
                  Effects& effects, Instance stale_from, Nanos expected) {
  CHECK(holds(value.id.sequence) && value.bytes == bytes.size());
  Batch& batch = at(value.id.sequence);
  batch.value = value;
  batch.bytes = std::move(bytes);
  batch.stale_from = stale_from;
  batch.expected = expected;
  counters_[ReaderCounter::kBatches].add();
  // A steady pipeline would otherwise never return to the replica of its own process.
  const bool wanted =
      replica != kNobody && avoided_until_[replica] == 0 && serves(replica, batch.group) &&
      (local_ == kNobody || avoided_until_[local_] != 0 || !serves(local_, batch.group));
  send_to(wanted ? replica : choose(batch.group, now), batch, now, effects);
}

bool Reader::send_again(std::uint64_t sequence, Instance stale_from, bool persistent, Nanos now,
                        Effects& effects) {
  CHECK(holds(sequence) && stale_from != Instance{});
  Batch& batch = at(sequence);
  const auto all = answerers_.replicas();
  const auto is_of_group = [&](std::uint16_t one) { return serves(one, batch.group); };
  if (std::ranges::none_of(all, is_of_group) || (batch.repeated && !persistent)) return false;
  std::uint16_t replica = choose(batch.group, now);
  if (replica == kNobody && !persistent) return false;
  while (replica == kNobody || !is_of_group(replica)) replica = all[++retry_turn_ % all.size()];
  given_up_ &= ~place_bit(sequence);
  batch.repeated = true;
  batch.stale_from = stale_from;
  counters_[ReaderCounter::kRepeated].add();
  send_to(replica, batch, now, effects);
  return true;
}

void Reader::give_up(std::uint64_t sequence) {
  CHECK(holds(sequence));
  counters_[ReaderCounter::kGivenUp].add();
  given_up_ |= place_bit(sequence);
  at(sequence).due = kNever;
}

void Reader::send_to(std::uint16_t replica, Batch& batch, Nanos now, Effects& effects) {
  if (replica == kNobody) return give_up(batch.sequence);
  batch.replica = replica;
  batch.sent_at = now;
  if (batch.sends++ == 0) batch.first_sent_at = now;
  // Once every replica has had its turn, they may all be executing a slow read.
  const Nanos backoff =
      batch.sends > answerers_.replicas().size() ? 3 * (now - batch.first_sent_at) : 0;
  const bool is_last = batch.repeated && batch.stale_from == Instance{};
  const Nanos patience = options_.patience * (replica == local_ || is_last ? 10 : 1);
  batch.due = now + std::max({timer_.timeout(), patience, std::min(backoff, kReadBackoffMax)});
  next_due_ = std::min(next_due_, batch.due);
  if (replica == local_ && !local_channel_->reads.full()) {
    local_channel_->reads.push(
        {batch.value, dataplane::copy_to_heap(batch.bytes.bytes()), batch.stale_from});
    return;
  }
  const Endpoint& to = configuration_.learners[replica].endpoint;
  const std::uint32_t bytes = fragment_bytes(options_.frame_bytes_max);
  if (batch.stale_from == Instance{}) {
    send_fragments(to, MessageType::kRead, Query{}, batch.value, batch.bytes, bytes, effects);
  } else {
    send_fragments(to, MessageType::kStaleRead, StaleRead{{}, {}, raw(batch.stale_from)},
                   batch.value, batch.bytes, bytes, effects);
  }
}

void Reader::on_reply(std::uint16_t replica) {
  if (replica < avoided_until_.size()) avoided_until_[replica] = avoided_for_[replica] = 0;
}

void Reader::on_reply_from_behind(std::uint16_t replica, Nanos now) {
  const bool has_other = std::ranges::any_of(answerers_.replicas(), [&](std::uint16_t other) {
    return other != replica && avoided_until_[other] == 0 &&
           intersects(served_by(configuration_, other), served_by(configuration_, replica));
  });
  if (!has_other || replica >= avoided_until_.size()) return on_reply(replica);
  avoided_for_[replica] = std::max(avoided_for_[replica], kAvoidBehind);
  avoided_until_[replica] = now + avoided_for_[replica];
}

void Reader::on_frame(std::uint64_t sequence, std::uint16_t replica, bool more_follows, Nanos now) {
  if (replica >= kLearnersMax) return;
  Batch& batch = at(sequence);
  // The replica that was asked first may only have been late, and be in the middle of a long reply.
  if (more_follows && replica < configuration_.learners.size()) batch.replica = replica;
  timer_.on_frame(replica, batch.sent_at, more_follows, now);
}

Nanos Reader::late_at(const Batch& batch, Nanos now) const {
  const Endpoint& replica = configuration_.learners[batch.replica].endpoint;
  const auto link =
      transport_ == nullptr ? dataplane::LinkState{} : transport_->link_state(replica);
  return std::max(timer_.late_at(batch.replica, link, batch.sent_at, batch.sent_at), now);
}

void Reader::on_answered(std::uint64_t sequence, Nanos now) {
  CHECK(holds(sequence));
  counters_[ReaderCounter::kAnswered].add();
  if (const Batch& batch = at(sequence); !batch.repeated) {
    timer_.record(batch.sent_at, now);
    if (batch.replica != kNobody) answerers_.on_answer(batch.replica, batch.sent_at, now);
  }
  drop(sequence);
}

void Reader::drop(std::uint64_t sequence) {
  CHECK(holds(sequence));
  used_ &= ~place_bit(sequence);
  given_up_ &= ~place_bit(sequence);
  at(sequence).bytes.reset();
  at(sequence).due = kNever;
}

Nanos Reader::poll(Nanos now, Effects& effects) {
  if (now < next_due_) return next_due_;
  // If this client did not run for long, perhaps nobody did.
  const bool stood = stood_still(std::exchange(next_due_, kNever), now);
  for (std::uint64_t left = used_; left != 0; left &= left - 1) {
    Batch& batch = batches_[std::countr_zero(left)];
    if (batch.due == kNever) continue;
    if (stood) batch.due = std::max(batch.due, now + timer_.timeout());
    if (batch.due <= now) batch.due = late_at(batch, now);
    if (batch.due <= now && effects.room() < Effects::kPerStepMax) return next_due_ = now;
    if (batch.due <= now && batch.expected != 0) {
      batch.due =
          options_.busy->wait_until(batch.replica, batch.sent_at, batch.expected, now, effects);
    }
    if (batch.due <= now) {
      on_late(batch, now);
      const bool stale = batch.stale_from != Instance{};
      const std::uint16_t other = batch.repeated || stale ? kNobody : choose(batch.group, now);
      batch.repeated = batch.repeated || !stale;
      if (other != kNobody) counters_[ReaderCounter::kRepeated].add();
      send_to(other, batch, now, effects);
    }
    next_due_ = std::min(next_due_, batch.due);
  }
  return next_due_;
}

}  // namespace annulus::consensus

COUNTER_NAMES(consensus::ReaderCounter, "batches", "answered", "repeated", "given_up");
