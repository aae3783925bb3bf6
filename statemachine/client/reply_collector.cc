#include "statemachine/client/reply_collector.h"

#include <algorithm>
#include <utility>

#include "consensus/membership/partitions.h"
#include "statemachine/batch/cost_report.h"
#include "statemachine/batch/stream_mask.h"
#include "statemachine/batch/stream_reads.h"
#include "statemachine/batch/tagged_service.h"

namespace annulus::statemachine {
namespace {

/// How long a batch's replier is waited for, once another replica has executed the batch without
/// keeping a reply. Such a reply is long, and its command may take long.
constexpr Nanos kReplierPatience = 2 * kSecond;

/// A batch that lacks credit usually gets it within a round trip, whereas a fence may stay for
/// seconds, and each retry takes space in the log. So the pause grows with the time of waiting.
Nanos pause_before_retry(const PendingBatch& batch, Nanos now) {
  return std::clamp((now - batch.commands[0].submitted) / 2, 2 * kMillisecond, 50 * kMillisecond);
}

/// The replica that the batch names as its replier, or `otherwise` if any replica may reply.
std::uint16_t replier_of(const PendingBatch& batch, std::uint16_t otherwise) {
  const std::uint16_t replier = reinterpret_cast<const BatchHeader*>(batch.bytes.data())->replier;
  return replier == kAnyReplica ? otherwise : replier;
}

bool is_offer(const consensus::Reply& message, std::span<const std::byte> stream) {
  if (stream.size() != sizeof(ReplyEntry) + sizeof(consensus::ReplyOffer)) return false;
  const auto& entry = *reinterpret_cast<const ReplyEntry*>(stream.data());
  return message.fragment.count == 1 && entry.bytes == sizeof(consensus::ReplyOffer) &&
         static_cast<CommandStatus>(entry.status) == CommandStatus::kReplyDropped;
}

bool is_cost_report(const consensus::Reply& message, std::span<const std::byte> stream) {
  if (message.fragment.count != 1 || stream.size() < sizeof(ReplyEntry)) return false;
  const auto& entry = *reinterpret_cast<const ReplyEntry*>(stream.data());
  return entry.command == kCostReportEntry && entry.bytes >= sizeof(CostReport) &&
         entry.bytes <= stream.size() - sizeof entry;
}

}  // namespace

inline PendingBatch* ReplyCollector::Awaited::resolve(ReplyEntry& entry) const {
  if (positioned == nullptr) return batch;
  const PendingCommand& command = positioned->commands[entry.command];
  if (command.read) return positioned;
  entry.command = static_cast<std::uint16_t>(command.tag);
  return batch;
}

void ReplyCollector::Awaited::set_position(consensus::Instance instance) const {
  if (batch != nullptr) batch->position = 2 * raw(instance) + 1;
  if (positioned != nullptr) positioned->position = 2 * raw(instance);
}

/// Tells the timers of a frame, and finds who waits for it.
ReplyCollector::Awaited ReplyCollector::note_frame(const consensus::Received& in, Nanos now) {
  const auto& message = consensus::message<consensus::Reply>(in.frame);
  const std::uint64_t sequence = message.value.sequence & ~kPositionedBit;
  const bool is_own = message.value.epoch == context_.options.epoch &&
                      message.value.proposer == raw(context_.options.node);
  const bool more_follows = message.fragment.index + 1 < message.fragment.count;
  bool is_awaited = false;
  if (is_own && consensus::Reader::reads(sequence)) {
    consensus::Reader& reader = sender_.reads().reader();
    is_awaited = reader.holds(sequence);
    if (message.is_behind()) {
      reader.on_reply_from_behind(message.learner(), now);
    } else {
      reader.on_reply(message.learner());
    }
    if (is_awaited) reader.on_frame(sequence, message.learner(), more_follows, now);
  } else if (is_own) {
    is_awaited = sender_.proposer().outstanding(sequence);
    sender_.proposer().on_reply(sequence, {message.learner(), message.is_behind(), more_follows},
                                now);
  }
  sender_.positioned().on_reply(message.learner());
  Awaited awaited{.batch = is_awaited ? &sender_.at(sequence) : nullptr};
  if (is_own && is_positioned_batch(message.value.sequence)) {
    awaited.positioned = sender_.positioned().find(message.value.sequence);
    if (awaited.positioned == nullptr) return {};
  } else if (is_own && !consensus::Reader::reads(sequence)) {
    awaited.positioned = sender_.positioned().find_carrier(sequence);
  }
  if (awaited.positioned != nullptr) sender_.reads().on_reply(*awaited.positioned, in);
  if (is_awaited) sender_.reads().on_reply(*awaited.batch, in);
  return awaited;
}

void ReplyCollector::on_reply(const consensus::Received& in, Nanos now) {
  const auto& message = consensus::message<consensus::Reply>(in.frame);
  if (is_of_others(message.partitions())) return context_.count(ClientCounter::kReplyDropUnwanted);
  if (message.learner() < gone_.size()) gone_[message.learner()] = false;
  context_.groups.on_heard(consensus::unpack_run(message.partitions()));
  const Awaited awaited = note_frame(in, now);
  const dataplane::Slice& payload = in.frame.payload;
  if (is_offer(message, payload.bytes())) return on_offer(in, awaited, now);
  if (is_cost_report(message, payload.bytes())) return on_cost_report(in, awaited, now);
  if (awaited.batch == nullptr && awaited.positioned == nullptr) {
    return context_.count(ClientCounter::kReplyDropUnknown);
  }
  if (awaited.batch != nullptr) awaited.batch->answered_by = message.learner();
  if (message.fragment.count == 1) return take_stream(awaited, message, payload.bytes(), now);
  dataplane::Slice stream;
  const ReplyAssembly::Outcome outcome = assembly_.add(message, payload, stream);
  if (outcome == ReplyAssembly::Outcome::kRefused)
    context_.count(ClientCounter::kReplyDropNoBuffer);
  if (outcome == ReplyAssembly::Outcome::kComplete)
    take_stream(awaited, message, stream.bytes(), now);
}

inline ReplyCollector::Share ReplyCollector::share_of(PendingBatch& batch, const ReplyEntry& entry,
                                                      std::uint8_t partitions) {
  const PendingCommand& command = batch.commands[entry.command];
  if (command.done) return Share::kNone;
  if (partitions == 0) [[likely]] {
    return Share::kWhole;
  }
  if (context_.merger == nullptr)
    return is_of_others(entry.reserved) ? Share::kNone : Share::kWhole;
  const auto held = consensus::unpack_run(entry.reserved != 0 ? entry.reserved : partitions);
  if (contains(held, context_.groups.all()) || command.takes_any_answer()) return Share::kWhole;
  // The groups have divided the command by rules that the client no longer has. Positioned reads
  // were located while it still had them.
  if (batch.tag_rules_version != context_.tag_rules_version() &&
      !is_positioned_batch(batch.sequence)) [[unlikely]] {
    send_again(batch);
    return Share::kNone;
  }
  sender_.locate(batch);
  if (contains(held, command.needs())) return Share::kWhole;
  // No other group gets a batch of reads, or the reads that a copy does not carry.
  if (consensus::Reader::reads(batch.sequence)) sender_.reads().on_misrouted(batch);
  const bool may_merge =
      !is_positioned_batch(batch.sequence) ||
      (batch.carries_reads && batch.tag_rules_version == context_.tag_rules_version());
  if (batch.is_misrouted || !may_merge || !intersects(held, command.needs())) return Share::kNone;
  return Share::kPart;
}

void ReplyCollector::on_progress(PendingBatch& batch, Nanos now) {
  if (batch.unanswered == 0) return sender_.end(batch, now);
  if (batch.is_located && !consensus::Reader::reads(batch.sequence))
    sender_.await_groups(batch, now);
}

/// Several replicas may report the same commands, and the first report counts. The backlog of one
/// that is far behind says nothing about the load.
void ReplyCollector::on_cost_report(const consensus::Received& in, const Awaited& awaited,
                                    Nanos now) {
  const auto& entry = *reinterpret_cast<const ReplyEntry*>(in.frame.payload.data());
  const auto& report = *reinterpret_cast<const CostReport*>(&entry + 1);
  const std::size_t count = (entry.bytes - sizeof report) / sizeof(u16le);
  const auto& message = consensus::message<consensus::Reply>(in.frame);
  const Nanos spent = report.spent_us * kMicrosecond;
  const Nanos backlog = message.is_behind() ? 0 : report.backlog_us * kMicrosecond;
  if (awaited.batch == nullptr && awaited.positioned == nullptr) {
    if (count != 0 && message.value.epoch == context_.options.epoch) {
      context_.admission.on_late_report(spent / static_cast<Nanos>(count), backlog, now);
    }
    return context_.count(ClientCounter::kReplyDropUnknown);
  }
  reported_.clear();
  for (const u16le index : consensus::entries<u16le>(report, count)) {
    if (index >= awaited.count()) return context_.count(ClientCounter::kReplyDropMalformed);
    ReplyEntry named{.command = index};
    PendingBatch* const batch = awaited.resolve(named);
    if (batch == nullptr) continue;
    PendingCommand& command = batch->commands[named.command];
    const bool is_known = command.done || std::exchange(command.is_reported, true);
    reported_.push_back({command.cost, command.stream});
    if (is_known) reported_.back().cost.kind = 0;
  }
  const Nanos sent_at = awaited.batch != nullptr ? awaited.batch->began_at : now - backlog - spent;
  context_.admission.on_report(reported_, spent, backlog, sent_at, now);
}

void ReplyCollector::on_offer(const consensus::Received& in, const Awaited& awaited, Nanos now) {
  const auto& message = consensus::message<consensus::Reply>(in.frame);
  const std::span<const std::byte> stream = in.frame.payload.bytes();
  ReplyEntry entry = *reinterpret_cast<const ReplyEntry*>(stream.data());
  entry.status = consensus::kOfferStatus;
  const ReceivedOffer received{
      *reinterpret_cast<const consensus::ReplyOffer*>(stream.data() + sizeof entry), in.from};
  const std::span<const std::byte> bytes = std::as_bytes(std::span{&received, 1});
  const bool is_awaited = awaited.batch != nullptr || awaited.positioned != nullptr;
  PendingBatch* const batch =
      is_awaited && entry.command < awaited.count() ? awaited.resolve(entry) : nullptr;
  awaited.set_position(executed_for(message, stream));
  const bool is_command =
      batch != nullptr && batch->commands[entry.command].kind == PendingCommand::Kind::kCommand;
  const Share share = is_command ? share_of(*batch, entry, message.partitions()) : Share::kNone;
  bool is_taken = share == Share::kWhole;
  if (share == Share::kPart) {
    is_taken =
        merge(*batch, entry, bytes, message.partitions(), executed_for(message, stream), now);
  } else if (is_taken) {
    if (context_.merger != nullptr) context_.merger->forget({batch->sequence, entry.command});
    ReplyMerger::Command answer;
    answer.parts.push_back(
        {context_.options.partitions, kOfferedPart, {bytes.begin(), bytes.end()}});
    fetcher_.add(*batch, entry.command, std::move(answer), now);
  }
  if (!is_taken) {
    context_.count(ClientCounter::kReplyDropUnwanted);
    consensus::ReplyFetch(received.offer, in.from, context_.options.epoch, now)
        .release(context_.effects);
  } else if (batch == awaited.batch) {
    on_progress(*batch, now);
  }
}

void ReplyCollector::take_stream(const Awaited& awaited, const consensus::Reply& message,
                                 std::span<const std::byte> stream, Nanos now) {
  context_.count(ClientCounter::kReplyStreams);
  const bool merges = message.partitions() != 0;
  // The instance may cost a hash of the stream. Queued reads never share a batch with writes.
  const bool needs_instance = merges || context_.options.ordered_streams != 0 ||
                              (awaited.batch != nullptr && awaited.batch->commands[0].read);
  const auto as_of = needs_instance ? executed_for(message, stream) : consensus::Instance{};
  awaited.set_position(as_of);
  const std::uint32_t count = awaited.count();
  for (std::size_t next = 0; stream.size() - next >= sizeof(ReplyEntry);) {
    ReplyEntry entry = *reinterpret_cast<const ReplyEntry*>(stream.data() + next);
    next += sizeof entry;
    const std::uint64_t extent = (std::uint64_t{entry.bytes} + 7) & ~std::uint64_t{7};
    if (extent > stream.size() - next || entry.command >= count) {
      context_.count(ClientCounter::kReplyDropMalformed);
      break;
    }
    const std::span<const std::byte> reply = stream.subspan(next, entry.bytes);
    next += extent;
    if (static_cast<CommandStatus>(entry.status) == kOtherTagRules) [[unlikely]] {
      if (awaited.batch != nullptr) on_tag_rules(*awaited.batch, reply, message.partitions(), now);
      continue;
    }
    PendingBatch* const owner = awaited.resolve(entry);
    if (owner == nullptr) continue;
    PendingBatch& batch = *owner;
    const auto status = static_cast<CommandStatus>(entry.status);
    // The value is a repetition. The answer from its first place in the order may be on its way.
    if (status == kPositionLost && is_positioned_batch(batch.sequence)) continue;
    // Another replica was asked, and has not kept the reply. The batch's replier may only be late.
    // If it is dead, the batch is ordered again, and the answer of any replica counts then.
    const bool is_premature = status == CommandStatus::kReplyDropped && !batch.reordered &&
                              message.learner() != replier_of(batch, message.learner()) &&
                              !names_replier(stream_mask({}, batch.repliers), message.learner());
    if (is_premature && batch.executed_at == 0) batch.executed_at = now;
    const Share share = is_premature ? Share::kNone : share_of(batch, entry, message.partitions());
    if (share == Share::kNone) {
      context_.count(ClientCounter::kReplyDropUnwanted);
    } else if (share == Share::kPart) {
      merge(batch, entry, reply, message.partitions(), as_of, now);
    } else {
      finish(batch, entry.command, status, reply, now);
    }
  }
  if (awaited.batch != nullptr) on_progress(*awaited.batch, now);
  completions_.hand_over(now);
}

/// A replica that holds everything executes the batch all the same, and any other skips it. The
/// version goes back only if the cluster has been restored.
void ReplyCollector::on_tag_rules(PendingBatch& batch, std::span<const std::byte> encoded,
                                  std::uint8_t partitions, Nanos now) {
  const std::optional<TagRuleSet> rules = TagRuleSet::decode(encoded);
  if (!rules || context_.merger == nullptr)
    return context_.count(ClientCounter::kReplyDropMalformed);
  if (rules->version == batch.tag_rules_version) {
    if (!batch.is_misrouted) send_again(batch, now + pause_before_retry(batch, now));
    context_.next_deadline = std::min(context_.next_deadline, batch.reorder_at);
    return;
  }
  batch.is_outdated = true;
  const std::uint16_t known = context_.tag_rules_version();
  if (rules->version > known || batch.tag_rules_version == known) {
    context_.next_tag_rules = rules;
  }
  if (partitions != 0 && !contains(consensus::unpack_run(partitions), context_.groups.all())) {
    send_again(batch);
  }
}

void ReplyCollector::send_again(PendingBatch& batch, Nanos at) {
  if (consensus::Reader::reads(batch.sequence)) return sender_.reads().on_misrouted(batch);
  batch.is_misrouted = true;
  batch.reorder_at = at;
}

/// Whether an answer for these packed partitions is not for the client's. They may have moved since
/// the replica was asked. After a merge of groups, a replica also has the other group's answers.
bool ReplyCollector::is_of_others(std::uint8_t partitions) const {
  return context_.options.map != nullptr && context_.merger == nullptr &&
         !contains(consensus::unpack_run(partitions), context_.options.partitions);
}

/// Takes the answer of one partition, and ends the command if that was the last. Returns false if
/// the answer was of no use.
bool ReplyCollector::merge(PendingBatch& batch, const ReplyEntry& entry,
                           std::span<const std::byte> reply, std::uint8_t partitions,
                           consensus::Instance as_of, Nanos now) {
  ReplyMerger& merger = *context_.merger;
  const Command command = batch.commands[entry.command].command_in(batch.bytes);
  const ReplyMerger::Place place{batch.sequence, entry.command};
  const auto held = consensus::unpack_run(entry.reserved != 0 ? entry.reserved : partitions);
  if ((command.header->flags & kReadOnly) == 0) as_of = {};
  if (!merger.wants(place, as_of, held)) return false;
  const auto whole =
      merger.add(place, command.header->service, command.body, as_of,
                 {held, static_cast<CommandStatus>(entry.status), {reply.begin(), reply.end()}},
                 kLongReplyBytesMax, batch.commands[entry.command].needs());
  if (!whole) return true;
  if (whole->status == kOfferedPart) {
    fetcher_.add(batch, entry.command, merger.take_answered(), now);
    return true;
  }
  finish(batch, entry.command, whole->status, whole->bytes, now);
  completions_.hand_over(now);  // The next merged answer overwrites this one.
  merger.release();
  return true;
}

void ReplyCollector::finish(PendingBatch& batch, std::uint32_t index, CommandStatus status,
                            std::span<const std::byte> reply, Nanos now) {
  const PendingCommand& command = batch.commands[index];
  if (command.kind == PendingCommand::Kind::kPiece)
    long_commands_.on_piece_ended(command, status, now);
  completions_.finish(batch, index, status, reply, now);
}

/// A dead replica is tried now and then, and must delay the client only once.
bool ReplyCollector::awaits_replier(const PendingBatch& batch, Nanos now) {
  if (batch.executed_at == 0) return false;
  const std::uint16_t replier =
      batch.is_located ? sender_.proposer().replier(batch.sequence) : replier_of(batch, 0);
  if (now - batch.executed_at >= kReplierPatience) gone_[replier] = true;
  return !gone_[replier];
}

}  // namespace annulus::statemachine
