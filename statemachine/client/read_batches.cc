#include "statemachine/client/read_batches.h"

#include <algorithm>

#include "consensus/wire/read_messages.h"
#include "statemachine/batch/stream_mask.h"

namespace annulus::statemachine {

using consensus::Instance;
using consensus::Reader;

/// The builder has 32 blocks, because each batch in flight may keep one from being used again.
ReadBatches::Destination::Destination(ClientContext& context, std::size_t streams)
    : builder(context, std::uint64_t{32} * BatchBuilder::kBlockBytes), last_batches(streams) {}

inline ReadBatches::Destination& ReadBatches::destination_of(consensus::PartitionMask group) {
  Destination*& found = by_first_partition_[std::countr_zero(raw(group)) % kPartitionsMax];
  if (found == nullptr) [[unlikely]] {
    found =
        destinations_.emplace_back(std::make_unique<Destination>(context_, streams_.size())).get();
  }
  return *found;
}

ReadBatches::ReadBatches(ClientContext& context)
    : context_(context),
      reader_({.partitions = context.required_partitions(),
               .frame_bytes_max = context.transport.frame_bytes_max(),
               .answer_within = context.options.retransmit_after,
               .patience = context.options.retransmit_after,
               .busy = &context.busy_replicas},
              context.configuration, &context.transport),
      batches_(is_enabled() ? Reader::kWindow : 0),
      streams_(context.stream_count()) {
  for (PendingBatch& batch : batches_) batch.commands.reserve(context.options.batch_commands);
  admitted_ = &destination_of(consensus::kAllPartitions);
}

bool ReadBatches::is_filling(const PendingBatch& batch) const {
  return std::ranges::any_of(destinations_,
                             [&](const auto& each) { return each->builder.batch() == &batch; });
}

bool ReadBatches::serves(std::uint8_t flags, std::uint32_t place, Nanos now) const {
  const bool stale = (flags & kStaleRead) == kStaleRead;
  return (flags & kReadOnly) != 0 && (stale || context_.options.reads == Reads::kIndex) &&
         is_enabled() && flags != kOrderedRead && context_.groups.is_of_one_group(place) &&
         (reader_.hopeful(now, context_.groups.group_at(place)) || (stale && stale_served_));
}

bool ReadBatches::admit(std::uint32_t bytes, const PendingCommand& read, bool stale, Nanos now) {
  const consensus::PartitionMask group = context_.groups.group_at(read.place);
  Destination& to = *(admitted_ = &destination_of(group));
  Stream& own = stream_at(read.stream);
  std::uint64_t& last = to.last_batches[index_of(read.stream)];
  const PendingBatch* const filling = to.builder.batch();
  const bool follows = own.unordered != 0 && (filling == nullptr || last != filling->sequence) &&
                       reader_.holds(last);
  const std::uint16_t wanted = follows ? reader_.replica_of(last) : Reader::kNobody;
  if (filling != nullptr) {
    const bool goes_elsewhere = follows && to.replica != Reader::kNobody && to.replica != wanted;
    if (goes_elsewhere || filling->stale != stale || !to.builder.has_room_for(bytes)) send(to, now);
  }
  if (to.builder.batch() == nullptr) {
    const std::uint32_t window = std::min(context_.options.batches_in_flight, Reader::kWindow);
    if (reader_.in_use() >= window || !to.builder.reserve()) return false;
    const std::uint64_t sequence = reader_.begin(group);
    to.builder.begin(at(sequence), sequence, now);
    at(sequence).stale = stale;
    at(sequence).partitions = context_.merger != nullptr ? group : context_.options.partitions;
    to.replica = Reader::kNobody;
  }
  if (follows) to.replica = wanted;
  ++own.unordered;
  last = to.builder.batch()->sequence;
  return true;
}

void ReadBatches::await_reads_of(std::uint32_t stream) {
  if (stream_at(stream).unordered == 0) return;
  for (const auto& destination : destinations_) {
    const std::uint64_t last = destination->last_batches[index_of(stream)];
    if (reader_.holds(last)) awaited_ |= Reader::place_bit(last);
  }
}

Nanos ReadBatches::poll(bool drained, Nanos now) {
  context_.reserve_effects(now);
  Nanos due = drained ? reader_.poll(now, context_.effects) : now;
  for (const auto& to : destinations_) {
    const PendingBatch* const filling = to->builder.batch();
    if (filling == nullptr) continue;
    const bool is_urgent = (awaited_ & Reader::place_bit(filling->sequence)) != 0;
    if (is_urgent || reader_.in_use() <= destinations_.size() || now >= to->builder.due_at()) {
      send(*to, now);
      due = now;  // The reader has a new timer, and the replica may share this core.
    } else {
      due = std::min(due, to->builder.due_at());
    }
  }
  return ask_stale_again(now) ? std::min(due, now + kRetryAfter) : due;
}

void ReadBatches::send(Destination& destination, Nanos now) {
  PendingBatch& batch = *destination.builder.batch();
  if (batch.unanswered == 0) {  // All of its reads have passed their deadlines.
    destination.builder.discard();
    return drop(batch);
  }
  context_.reserve_effects(now);
  const auto mask = context_.groups.marks_batches()
                        ? stream_mask(batch.partitions, 0, context_.tag_rules_version())
                        : batch.partitions;
  const consensus::Value value = destination.builder.seal(mask, kAnyReplica, nullptr);
  context_.count(ClientCounter::kReadsByIndex, batch.stale ? 0 : batch.count());
  if (batch.stale) batch.from = seen_by(batch);
  reader_.send(value, batch.bytes, destination.replica, now, context_.effects, batch.from,
               destination.builder.expected_delay(batch));
}

/// The newest instance that any stream with a read in the batch has seen.
Instance ReadBatches::seen_by(const PendingBatch& batch) {
  Instance seen = consensus::kFirstInstance;
  for (const PendingCommand& read : batch.commands) {
    seen = std::max(seen, seen_in(read.stream));
  }
  return seen;
}

void ReadBatches::on_reply(PendingBatch& batch, const consensus::Received& in) {
  if (in.type == consensus::MessageType::kStaleReply) {
    batch.as_of = Instance{consensus::message<consensus::StaleReply>(in.frame).instance.get()};
    stale_served_ = true;
    return;
  }
  batch.as_of = consensus::message<consensus::Reply>(in.frame).instance_if_whole();
}

/// After an answer that names no instance, the next stale read asks for the latest state and learns
/// the instance from it. A read that was asked again teaches nothing, since writes may overtake it.
void ReadBatches::on_answered(const PendingBatch& batch, std::uint32_t stream) {
  if (batch.stale) context_.count(ClientCounter::kStaleReads);
  Instance& seen = seen_in(stream);
  if (batch.as_of == Instance{}) {
    seen = consensus::kLatest;
  } else if (batch.from == consensus::kLatest && seen == consensus::kLatest && !batch.asked_again) {
    seen = batch.as_of;
  } else {
    seen = std::max(seen, batch.as_of);
  }
}

/// Returns whether any batch was sent. A retry never asks for a newer state than the first request,
/// because a late answer to that request would pass for the newer state.
bool ReadBatches::ask_stale_again(Nanos now) {
  bool any = false;
  for (std::uint64_t left = reader_.given_up(); left != 0; left &= left - 1) {
    PendingBatch& batch = first_of(left);
    if (!batch.stale || batch.is_misrouted) continue;
    context_.reserve_effects(now);
    batch.from = std::min(batch.from, seen_by(batch));
    batch.asked_again = true;
    stop_awaiting(Reader::place_bit(batch.sequence));
    any |= reader_.send_again(batch.sequence, batch.from, stale_served_, now, context_.effects);
  }
  if (any && (!reader_.hopeful(now) || context_.groups.is_divided())) ask_for_members(now);
  return any;
}

/// Other replicas may have taken over from those that this client knows. Stale reads reach no
/// acceptor, so nothing else would tell it.
void ReadBatches::ask_for_members(Nanos now) {
  const auto& acceptors = context_.configuration.acceptors;
  context_.reserve_effects(now);
  news_.ask(acceptors[++acceptor_asked_ % acceptors.size()].endpoint, now, context_.effects);
}

void ReadBatches::end(PendingBatch& batch, Nanos now) {
  stop_awaiting(Reader::place_bit(batch.sequence));
  reader_.on_answered(batch.sequence, now);
}

void ReadBatches::on_misrouted(PendingBatch& batch) {
  if (!std::exchange(batch.is_misrouted, true)) reader_.give_up(batch.sequence);
}

void ReadBatches::drop(PendingBatch& batch) {
  if (batch.stale) stale_served_ = false;
  stop_awaiting(Reader::place_bit(batch.sequence));
  reader_.drop(batch.sequence);
}

}  // namespace annulus::statemachine
