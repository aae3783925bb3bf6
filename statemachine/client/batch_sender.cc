#include "statemachine/client/batch_sender.h"

#include <algorithm>
#include <bit>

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
      builder_(context, context.options.buffer_bytes + context.options.pinned_bytes),
      batches_(2 * std::bit_ceil(context.options.batches_in_flight)),
      proposer_({.node = context.options.node,
                 .epoch = context.options.epoch,
                 .partitions = context.options.partitions,
                 .window = static_cast<std::uint32_t>(batches_.size()),
                 .frame_bytes_max = context.transport.frame_bytes_max(),
                 .retransmit_after = context.options.retransmit_after,
                 .client_server = context.options.client_server,
                 .divided = context.merger != nullptr},
                context.configuration, &context.transport),
      reads_(context),
      positioned_(context, queues) {
  const ClientOptions& options = context.options;
  CHECK(options.batch_commands > 0 && options.batch_commands <= kCommandsPerBatchMax);
  CHECK(options.value_bytes_max <= BatchBuilder::kBlockBytes &&
        options.buffer_bytes >= 4 * BatchBuilder::kBlockBytes);
  CHECK(options.value_bytes_max <=
        consensus::kFragmentsMax * consensus::fragment_bytes(context.transport.frame_bytes_max()));
  for (PendingBatch& batch : batches_) batch.commands.reserve(options.batch_commands);
  // The merger reads each command as it stands in its batch.
  if (options.compress_from == 0 || context.merger != nullptr) return;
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

bool BatchSender::flush(Nanos now) {
  if (builder_.batch() != nullptr && may_propose()) propose(now);
  return builder_.batch() == nullptr;
}

void BatchSender::propose_if_due(Nanos now) {
  if (proposer_.outstanding() == 0 || now >= builder_.due_at()) flush(now);
}

void BatchSender::propose(Nanos now) {
  const ClientOptions& options = context_.options;
  PendingBatch& batch = *builder_.batch();
  if (batch.unanswered == 0) return builder_.discard();  // All have passed their deadlines.
  context_.reserve_effects(now);
  const std::uint16_t replier = batch.reordered             ? proposer_.next_trusted_replier(now)
                                : !batch.positioned.empty() ? positioned_.replier()
                                                            : proposer_.next_replier(now);
  // All partitions have the same session table, so that a session has the same id in each.
  const bool manages_sessions = std::ranges::any_of(batch.commands, [](const PendingCommand& each) {
    return each.kind != PendingCommand::Kind::kCommand;
  });
  // Without a map, the client cannot tell that an answer comes from a replica of other partitions.
  const auto may_answer = [&options](const consensus::LearnerMember& each) {
    return options.map != nullptr || each.id == consensus::kNoNode ||
           contains(each.partitions, options.partitions);
  };
  const bool all_answer = context_.merger != nullptr ||
                          (proposer_.suspects(replier) &&
                           std::ranges::all_of(context_.configuration.learners, may_answer));
  const consensus::Value value =
      builder_.seal(manages_sessions ? consensus::kAllPartitions : options.partitions,
                    all_answer ? kAnyReplica : replier, packer_.get());
  context_.count(ClientCounter::kBatches);
  context_.count(ClientCounter::kBatchBytes, value.bytes);
  if (!batch.positioned.empty()) positioned_.hand_over(batch, unpacked(batch));
  proposer_.propose(value, batch.bytes, replier, now, context_.effects);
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
  auto read = batch.positioned.begin();
  for (std::uint32_t i = 0; i < batch.count(); ++i) {
    const PendingCommand& pending = batch.commands[i];
    // The first execution of a write may be in either batch, so both carry the reads next to it.
    for (; read != batch.positioned.end() && read->write == i; ++read) {
      if (!pending.done) retry.positioned.push_back({read->read, retry.count(), read->is_after});
    }
    if (pending.done) continue;
    if (consensus::Reader::reads(batch.sequence)) {
      reads_.on_ended(pending.stream, false);
      reads_.on_ordered_submitted(pending.stream);
    }
    if (context_.merger != nullptr) {
      context_.merger->move({batch.sequence, i}, {retry.sequence, retry.count()});
    }
    const Command command = pending.command_in(bytes);
    std::ranges::copy(command.body,
                      builder_.append(renewed(*command.header, pending), pending).data());
  }
  bytes.reset();  // The unpacker has only one buffer.
  retry.reordered = true;
  retry.reorder_at = now + std::min(now - batch.commands[0].submitted, kReorderWaitMax);
  retry.deadline = std::min(retry.deadline, batch.deadline);
  context_.count(is_in_flight ? ClientCounter::kReordered : ClientCounter::kFetchesRetried);
  if (is_in_flight) drop(batch);
  propose(now);
}

void BatchSender::end(PendingBatch& batch, Nanos now) {
  batch.bytes.reset();
  if (consensus::Reader::reads(batch.sequence)) return reads_.end(batch, now);
  proposer_.on_replied(batch.sequence, now);
}

void BatchSender::drop(PendingBatch& batch) {
  batch.unanswered = 0;
  batch.bytes.reset();
  if (consensus::Reader::reads(batch.sequence)) return reads_.drop(batch);
  proposer_.abandon(batch.sequence);
}

}  // namespace annulus::statemachine
