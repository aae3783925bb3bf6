#include "statemachine/client/batch_sender.h"
#include "statemachine/batch/stream_mask.h"

#include <algorithm>
#include <bit>

#include "statemachine/client/client_reports.h"

namespace annulus::statemachine {
namespace {

/// A batch that was ordered again waits as long as it has waited so far before that happens once
/// more, up to this time. Its replica may only be far behind. With retries at a fixed pace it would
/// stay behind, and would answer only batches that were given up.
constexpr Nanos kReorderWaitMax = kSecond;

}  // namespace

/// Half of the window is for batches that are ordered again. Answered batches keep their slots
/// until the oldest is answered, and the oldest may be the one that needs a new slot.
BatchSender::BatchSender(ClientContext& context, std::span<ClientSession> sessions,
                         ReadQueues& queues)
    : context_(context),
      sessions_(sessions),
      queues_(queues),
      builder_(context, context.options.buffer_bytes + context.options.pinned_bytes),
      batches_(2 * std::bit_ceil(context.options.batches_in_flight)),
      proposer_({.node = context.options.node,
                 .epoch = context.options.epoch,
                 .partitions = context.options.partitions,
                 .window = static_cast<std::uint32_t>(batches_.size()),
                 .frame_bytes_max = context.transport.frame_bytes_max(),
                 .retransmit_after = context.options.retransmit_after,
                 .client_server = context.options.client_server,
                 .divided = context.merger != nullptr,
                 .busy = &context.busy_replicas},
                context.configuration, &context.transport),
      reads_(context),
      positioned_(context, queues),
      pace_(context.options.batch_wait) {
  const ClientOptions& options = context.options;
  CHECK(options.batch_commands > 0 && options.batch_commands <= kCommandsPerBatchMax);
  CHECK(options.value_bytes_max <= BatchBuilder::kBlockBytes &&
        options.buffer_bytes >= 4 * BatchBuilder::kBlockBytes);
  CHECK(options.value_bytes_max <=
        consensus::kFragmentsMax * consensus::fragment_bytes(context.transport.frame_bytes_max()));
  for (PendingBatch& batch : batches_) batch.commands.reserve(options.batch_commands);
  if (options.compress_from == 0) return;
  packer_ = std::make_unique<BatchPacker>(options.compress_from);
  unpacker_ = std::make_unique<BatchUnpacker>(1);
}

dataplane::Slice BatchSender::unpacked(const PendingBatch& batch) {
  const bool packed = BatchUnpacker::packed(batch.bytes.bytes());
  return packed ? unpacker_->unpack(batch.bytes.bytes()) : batch.bytes;
}

bool BatchSender::begin(std::size_t in_flight_max, Nanos now) {
  if (proposer_.outstanding() >= in_flight_max || !builder_.reserve()) return false;
  builder_.begin(at(proposer_.next_sequence()), proposer_.next_sequence(), now);
  return true;
}

bool BatchSender::begin_next(consensus::PartitionMask partitions, Nanos now) {
  if (!flush(now) || !begin(batches_.size() / 2, now)) return false;
  builder_.batch()->partitions = partitions;
  return true;
}

bool BatchSender::flush(Nanos now) {
  PendingBatch* const batch = builder_.batch();
  if (batch == nullptr) return true;
  if (!may_propose()) {
    batch->held_for = reads_.is_awaited() ? HoldReason::kOrder : HoldReason::kRoom;
    return false;
  }
  propose(now);
  return true;
}

Nanos BatchSender::filled_at() const {
  return std::max(builder_.due_at(), proposed_at_ + pace_.gap(proposer_.outstanding()));
}

void BatchSender::propose_if_due(Nanos now) {
  if (proposer_.outstanding() == 0 || now >= filled_at()) flush(now);
}

std::uint16_t BatchSender::choose_replier(const PendingBatch& batch, consensus::PartitionMask group,
                                          Nanos now) {
  if (batch.reordered) return proposer_.next_trusted_replier(now, group);
  if (batch.positioned.empty()) return proposer_.next_replier(now, group);
  if (!batch.carries_reads && !context_.groups.is_divided()) return positioned_.replier();
  const std::optional<std::uint16_t> local = positioned_.local_replier(group);
  return local ? *local : proposer_.next_replier(now, group);
}

/// Returns a bit for each replica that answers beside `replier`. Nobody keeps the answer to a
/// carried read, and it cannot be made again after a later write. So it must not depend on one
/// remote replica, or on which replicas a split or a merge has left with its key.
std::uint16_t BatchSender::further_repliers(const PendingBatch& batch,
                                            consensus::PartitionMask group, std::uint16_t replier,
                                            Nanos now) {
  const GroupView& view = context_.groups;
  const std::uint16_t all = view.replicas_of(group);
  if (proposer_.suspects(replier) || intersects(view.down(), group)) return all;
  if (!batch.carries_reads) return 0;
  if (view.is_changing() || positioned_.doubts_repliers(now)) return all;
  if (replier == positioned_.local_replier(group)) return 0;
  const std::uint32_t later = all & ~((2U << replier) - 1);
  const std::uint32_t others = later != 0 ? later : all & ~(1U << replier);
  if (others == 0) return 0;
  const auto second = static_cast<std::uint16_t>(std::countr_zero(others));
  return proposer_.suspects(second) ? all : 1U << second;
}

/// Names a replier in each group, and returns one of them.
std::uint16_t BatchSender::choose_repliers(PendingBatch& batch, Nanos now) {
  const GroupView& view = context_.groups;
  if (!view.is_divided()) return choose_replier(batch, consensus::kAllPartitions, now);
  std::uint16_t replier = 0;
  for (const consensus::PartitionMask group : view.groups()) {
    replier = choose_replier(batch, group, now);
    batch.repliers |= 1U << replier | further_repliers(batch, group, replier, now);
  }
  return replier;
}

bool BatchSender::asks_all_replicas(std::uint16_t replier) const {
  if (context_.groups.is_divided()) return false;
  // Without a map, the client cannot tell that an answer comes from a replica of other partitions.
  const auto may_answer = [&options = context_.options](const consensus::LearnerMember& each) {
    return options.map != nullptr || each.id == consensus::kNoNode ||
           contains(each.partitions, options.partitions);
  };
  return proposer_.suspects(replier) &&
         std::ranges::all_of(context_.configuration.learners, may_answer);
}

consensus::PartitionMask BatchSender::mask_of(const PendingBatch& batch) const {
  if (context_.groups.marks_batches())
    return stream_mask(batch.partitions, batch.repliers, context_.tag_rules_version());
  if (context_.options.partitions == consensus::kAllPartitions) return batch.partitions;
  // All partitions have the same session table, so that a session has the same id in each.
  const bool manages_sessions = std::ranges::any_of(batch.commands, [](const PendingCommand& each) {
    return each.kind != PendingCommand::Kind::kCommand;
  });
  return manages_sessions ? consensus::kAllPartitions : context_.options.partitions;
}

void BatchSender::locate(PendingBatch& batch) {
  if (std::exchange(batch.is_located, true)) return;
  if (BatchUnpacker::packed(batch.bytes.bytes()))
    batch.bytes = dataplane::copy_to_heap(unpacked(batch).bytes());
  for (PendingCommand& pending : batch.commands) {
    if (pending.done || pending.needed_partitions != 0) continue;
    const Command command = pending.command_in(batch.bytes);
    pending.needed_partitions = static_cast<std::uint16_t>(
        context_.groups.needs(pending.place, command.header->service, command.body));
  }
}

void BatchSender::await_groups(PendingBatch& batch, Nanos now) {
  locate(batch);
  std::uint64_t missing = 0;
  for (std::uint32_t i = 0; i < batch.count(); ++i) {
    const PendingCommand& command = batch.commands[i];
    if (command.done || command.takes_any_answer()) continue;
    missing |= command.needed_partitions & ~raw(context_.merger->answered({batch.sequence, i}));
  }
  batch.missing = consensus::PartitionMask{missing};
  GroupView& view = context_.groups;
  if (view.is_divided()) view.on_asked(batch.missing, now);
  proposer_.await(batch.sequence,
                  missing != 0 ? batch.missing : consensus::PartitionMask{~raw(view.down())},
                  batch.repliers);
}

void BatchSender::propose(Nanos now) {
  PendingBatch& batch = *builder_.batch();
  if (batch.unanswered == 0) return builder_.discard();  // All have passed their deadlines.
  context_.reserve_effects(now);
  // The cluster may have been split since the reads were given their positions.
  batch.carries_reads =
      !batch.positioned.empty() &&
      (batch.carries_reads || (context_.groups.carries_reads() && builder_.can_carry(0, 0)));
  const std::uint16_t replier = choose_repliers(batch, now);
  // A merge may have left one group, in which no further repliers are chosen.
  const bool asks_all =
      asks_all_replicas(replier) || (batch.carries_reads && !context_.groups.is_divided());
  consensus::Value value = builder_.seal(mask_of(batch), asks_all ? kAnyReplica : replier,
                                         batch.carries_reads ? nullptr : packer_.get());
  dataplane::Slice bytes = batch.bytes;
  if (batch.carries_reads) {
    bytes = positioned_.carry(batch, packer_.get(), value);
  } else if (!batch.positioned.empty()) {
    positioned_.hand_over(batch, unpacked(batch));
  }
  proposed_at_ = now;
  context_.count(ClientCounter::kBatches);
  context_.count(ClientCounter::kBatchBytes, value.bytes);
  proposer_.propose(value, std::move(bytes), replier, now, context_.effects,
                    builder_.expected_delay(batch));
  if (context_.groups.is_divided()) await_groups(batch, now);
  // The proposer asks the link about a value by the time at which the link was given it.
  context_.send_effects(now);
}

/// Reads that no replica answered in time are ordered, and no ordered batch waits for them.
Nanos BatchSender::poll_reads(bool drained, Nanos now) {
  const Nanos due = reads_.poll(drained, now);
  reads_.stop_awaiting(reads_.reader().given_up());
  for (std::uint64_t left = reads_.reader().given_up(); left != 0; left &= left - 1) {
    if (!begin_retry(now)) return std::min(due, now + ReadBatches::kRetryAfter);
    context_.count(ClientCounter::kReadsReordered);
    resubmit(reads_.first_of(left), true, now);
  }
  return due;
}

/// The last slot is kept for the oldest batch, because no slot is freed before that is answered.
bool BatchSender::reorder(PendingBatch& batch, bool is_oldest, Nanos now) {
  const std::size_t slots = batches_.size() - (is_oldest ? 0 : 1);
  if (!flush(now) || !proposer_.can_propose() || !begin(slots, now)) return false;
  resubmit(batch, true, now);
  return true;
}

/// A retried command does not wait for writes that were answered or given up since it was sent. A
/// retried write may not have been executed yet, and later writes now precede it in the order.
CommandHeader BatchSender::renewed(CommandHeader header, const PendingCommand& command) {
  if (command.kind != PendingCommand::Kind::kCommand || command.read) return header;
  ClientSession& session = sessions_[command.session];
  const bool is_write = command.sequence != 0;
  session.settling |= is_write;
  header.acked_distance =
      is_write ? session.acked_distance(command.sequence)
               : session.read_place(read_position(header).next_write, header.acked_distance);
  return header;
}

void BatchSender::resubmit(PendingBatch& batch, bool is_in_flight, Nanos now) {
  PendingBatch& retry = *builder_.batch();
  dataplane::Slice bytes = unpacked(batch);
  auto next_read = batch.positioned.begin();
  for (std::uint32_t i = 0; i < batch.count(); ++i) {
    const PendingCommand& pending = batch.commands[i];
    const auto first_read = next_read;
    while (next_read != batch.positioned.end() && next_read->write == i) ++next_read;
    if (pending.done) continue;
    const std::span<PositionedRead> neighbours(first_read, next_read);
    const Command command = pending.command_in(bytes);
    const CommandHeader header = renewed(*command.header, pending);
    const std::uint32_t index = retry.count();
    if (consensus::Reader::reads(batch.sequence)) {
      reads_.on_ended(pending.stream, false);
      reads_.on_ordered_submitted(pending.stream);
    }
    if (context_.merger != nullptr) {
      context_.merger->move({batch.sequence, i}, {retry.sequence, index});
    }
    std::ranges::copy(command.body, builder_.append(header, pending).data());
    // The first execution of a write may be in either batch, so both have the reads next to it.
    for (const PositionedRead& read : neighbours) {
      if (!queues_.awaits(read.read)) continue;
      retry.positioned.push_back({read.read, index, read.is_after});
      retry.positioned_bytes += command_bytes(queues_.at(read.read.slot).bytes);
    }
  }
  bytes.reset();  // The unpacker has only one buffer.
  retry.reordered = true;
  retry.first_sequence = batch.reordered ? batch.first_sequence : batch.sequence;
  retry.carries_reads = batch.carries_reads;
  retry.is_outdated &= batch.is_outdated;
  retry.tag_rules_version = batch.tag_rules_version;
  if (!consensus::Reader::reads(batch.sequence)) retry.partitions = batch.partitions;
  retry.reorder_at = now + std::min(now - batch.commands[0].submitted, kReorderWaitMax);
  retry.deadline = std::min(retry.deadline, batch.deadline);
  context_.count(is_in_flight ? ClientCounter::kReordered : ClientCounter::kFetchesRetried);
  if (is_in_flight) drop(batch);
  propose(now);
}

void BatchSender::switch_tag_rules(Nanos now) {
  if (!context_.next_tag_rules) return;
  const TagRuleSet& rules = *context_.next_tag_rules;
  // The batch that is being filled has its reads positioned by the present rules.
  const PendingBatch* const filling = builder_.batch();
  if (filling != nullptr && !filling->positioned.empty() && !flush(now)) return;
  const std::uint64_t next = proposer_.next_sequence();
  for (std::uint64_t sequence = next - proposer_.outstanding(); sequence < next; ++sequence) {
    if (proposer_.outstanding(sequence) && !at(sequence).is_outdated) return;
  }
  positioned_.for_each([this](PendingBatch& copy) { locate(copy); });
  context_.options.map->use_tag_rules(rules);
  context_.next_tag_rules.reset();
  if (builder_.batch() != nullptr) builder_.batch()->is_outdated = false;
  queues_.place_again();
}

void BatchSender::end(PendingBatch& batch, Nanos now) {
  trace_if_wanted(context_, batch, proposer_, reads_.reader(), now);
  batch.bytes.reset();
  if (consensus::Reader::reads(batch.sequence)) return reads_.end(batch, now);
  pace_.on_answered(now - proposer_.sent_at(batch.sequence));
  proposer_.on_replied(batch.sequence, now);
}

void BatchSender::drop(PendingBatch& batch) {
  batch.unanswered = 0;
  batch.bytes.reset();
  if (consensus::Reader::reads(batch.sequence)) return reads_.drop(batch);
  proposer_.abandon(batch.sequence);
}

}  // namespace annulus::statemachine
