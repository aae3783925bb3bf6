// The client's records of commands and batches that have no answer yet, and the builder that
// writes one batch at a time in its wire format. BatchSender and ReadBatches have a builder each.
#pragma once

#include <algorithm>
#include <cstdint>
#include <cstring>
#include <span>
#include <utility>
#include <vector>

#include "dataplane/hash.h"
#include "dataplane/prefetch.h"
#include "statemachine/batch/block_arena.h"
#include "statemachine/batch/packed_batch.h"
#include "statemachine/client/client_context.h"

namespace annulus::statemachine {

/// Names one attempt of a read in the ReadQueues.
struct ReadTicket {
  std::uint32_t slot = 0;
  std::uint32_t attempt = 0;
  explicit operator bool() const { return attempt != 0; }
};

/// A read that is executed just before or after the command `write` of a batch.
struct PositionedRead {
  ReadTicket read;
  std::uint32_t write = 0;
  bool is_after = false;
};

/// Why a client has not sent a command or a batch at once. docs/operating/tracing.md explains them.
enum class HoldReason : std::uint8_t { kNone, kBurst, kCost, kOrder, kRoom };

struct PendingCommand {
  /// The user submits kCommand. The client sends the other kinds by itself.
  enum class Kind : std::uint8_t { kCommand, kOpen, kClose, kKeepAlive, kPiece, kFence, kNumber };

  std::uint64_t tag = 0;
  std::uint64_t sequence = 0;  // A write has a sequence in its session, and a read has 0.
  Nanos submitted = 0;
  Nanos deadline = 0;
  std::uint32_t session = 0;
  std::uint32_t stream = 0;
  Kind kind = Kind::kCommand;
  bool done = false;
  bool is_extended = false;        // The deadline is extended at most once.
  bool is_sequenced_read = false;  // It only reads, but has a sequence and travels as a write.
  std::uint32_t offset = 0;        // in the uncompressed batch
  ReadTicket read{};               // It is set for a read in the ReadQueues.
  std::uint8_t place = PartitionMap::kSeveral;  // as its sender has given it
  HoldReason held_for = HoldReason::kNone;
  std::uint16_t needed_partitions = 0;  // It is 0 until BatchSender::locate() has run.
  std::uint16_t grant = 0;
  bool is_reported = false;  // A replica has said what it has cost.
  CommandCost cost{};        // as the AdmissionControl was charged

  consensus::PartitionMask needs() const { return consensus::PartitionMask{needed_partitions}; }
  /// Whether the first group that answers speaks for all. They all have the same sessions.
  bool takes_any_answer() const {
    return kind == Kind::kCommand ? place == PartitionMap::kAnyGroup : kind != Kind::kPiece;
  }

  Command command_in(const dataplane::Slice& batch) const {
    const auto* const header = reinterpret_cast<const CommandHeader*>(batch.data() + offset);
    return {header, {batch.data() + offset + sizeof *header, header->bytes}};
  }
};

struct PendingBatch {
  std::uint64_t sequence = 0;
  std::uint32_t unanswered = 0;
  bool reordered = false;            // Its commands may have been ordered before, in another batch.
  std::uint64_t first_sequence = 0;  // of the first of those; it is valid only if `reordered`
  bool stale = false;                // It holds reads that may be stale.
  bool asked_again = false;          // No replica answered these stale reads in time.
  Nanos began_at = 0;                // It is 0 for a copy with positioned reads.
  Nanos deadline = kNever;           // the earliest of its commands
  Nanos executed_at = 0;             // when a replica that had not kept the replies first answered
  Nanos reorder_at = 0;              // It is not ordered again before this time.
  consensus::Instance from{};        // Stale reads must show at least this instance.
  consensus::Instance as_of{};  // The last reply was as of this instance, or 0 if it did not say.
  dataplane::Slice bytes{};
  std::vector<PendingCommand> commands{};
  /// Orders the states that replies show. For the last reply it is twice the instance within which
  /// its reads were executed, and one more if they followed that instance.
  std::uint64_t position = 0;
  std::vector<PositionedRead> positioned{};
  std::uint32_t positioned_bytes = 0;
  bool carries_reads = false;  // The proposed value has the positioned reads too.
  // The rest is for a client that collects the answers of several groups.
  consensus::PartitionMask partitions =
      consensus::kAllPartitions;       // They are fewer only for reads.
  consensus::PartitionMask missing{};  // Their answers are awaited.
  std::uint16_t repliers = 0;          // a bit for each
  bool is_located = false;
  /// It has to be sent again: its group lacks some of its keys, or has other tag rules.
  bool is_misrouted = false;
  std::uint16_t tag_rules_version = 0;  // by which its commands were located
  /// The cluster has other rules, and no group has executed any of its writes under these.
  bool is_outdated = false;
  /// Whether a repetition would have a replica do much work again.
  bool has_costly_reads = false;
  HoldReason held_for = HoldReason::kNone;
  std::uint16_t answered_by = 0;  // the replica that has sent the last frame

  std::uint32_t count() const { return static_cast<std::uint32_t>(commands.size()); }
};

class BatchBuilder {
 public:
  static constexpr std::uint32_t kBlockBytes = 1u << 20;

  BatchBuilder(ClientContext& context, std::uint64_t memory_bytes)
      : context_(context),
        arena_(static_cast<std::uint32_t>(memory_bytes / kBlockBytes), kBlockBytes) {}

  void touch_memory(std::uint64_t bytes) { arena_.touch(bytes); }
  /// The batch that is being filled, or null.
  PendingBatch* batch() const { return batch_; }
  /// When that batch has waited long enough for more commands.
  Nanos due_at() const { return began_at_ + context_.options.batch_wait; }

  /// Returns false if the batches in flight leave no memory for another one.
  bool reserve() {
    return arena_.room() >= context_.options.value_bytes_max || arena_.next_block();
  }
  /// Starts to fill `batch`. The caller has called reserve().
  void begin(PendingBatch& batch, std::uint64_t sequence, Nanos now) {
    arena_.rewind_if_unused();
    batch.commands.clear();
    batch.positioned.clear();
    batch = {.sequence = sequence,
             .began_at = now,
             .commands = std::move(batch.commands),
             .positioned = std::move(batch.positioned),
             .tag_rules_version = context_.tag_rules_version(),
             .is_outdated = context_.next_tag_rules.has_value()};
    batch_ = &batch;
    used_ = sizeof(BatchHeader);
    began_at_ = now;
  }
  /// Whether the batch takes one more command of `bytes`, including its header.
  bool has_room_for(std::uint32_t bytes) const {
    const ClientOptions& options = context_.options;
    const std::uint32_t count = batch_->count() + 1;
    const std::uint32_t index = index_bytes(count, std::min(count, options.sessions_max));
    return count <= options.batch_commands && used_ < options.batch_bytes &&
           used_ + bytes + index <= options.value_bytes_max &&
           count + batch_->positioned.size() <= kCommandsPerBatchMax &&
           (!batch_->carries_reads || can_carry(1, bytes));
  }
  /// Whether one value has room for the batch, its positioned reads, and so many further commands
  /// of `bytes` in all.
  bool can_carry(std::uint32_t commands, std::uint32_t bytes) const {
    const ClientOptions& options = context_.options;
    const auto reads = static_cast<std::uint32_t>(batch_->positioned.size());
    const std::uint32_t index = index_bytes(batch_->count() + reads + commands,
                                            std::min(batch_->count() + 1, options.sessions_max));
    return used_ + batch_->positioned_bytes + bytes + index <= options.value_bytes_max;
  }
  /// Adds a command, and returns where the caller writes its body. It is inlined so that the caller
  /// builds `header` in place: a copy would wait for the stores of its fields.
  [[gnu::always_inline]] std::span<std::byte> append(const CommandHeader& header,
                                                     const PendingCommand& command) {
    const std::uint32_t bytes = header.bytes;
    std::byte* const body = arena_.at() + used_ + sizeof header;
    // The next commands are likely to be as long as this one.
    const std::uint32_t ahead = used_ + kPrefetchedBytes;
    if (const std::uint32_t next = std::min(command_bytes(bytes), kPrefetchedBytes);
        ahead + next <= arena_.room()) {
      dataplane::prefetch_range({arena_.at() + ahead, next});
    }
    std::memcpy(body - sizeof header, &header, sizeof header);
    reinterpret_cast<CommandHeader*>(body - sizeof header)->sequence =
        with_grant(header.sequence, command.grant);
    if (bytes != 0) std::memset(body + padded(bytes) - 8, 0, 8);
    std::vector<PendingCommand>& commands = batch_->commands;
    if (const std::size_t later = commands.size() + kPrefetchedCommands;
        later < commands.capacity()) {
      dataplane::prefetch_to_write(commands.data() + later);
    }
    commands.emplace_back(command).offset = used_;
    used_ += command_bytes(bytes);
    ++batch_->unanswered;
    batch_->has_costly_reads |= command.cost.nanos != 0 && command.sequence == 0;
    batch_->deadline = std::min(batch_->deadline, command.deadline);
    context_.next_deadline = std::min(context_.next_deadline, command.deadline);
    return {body, bytes};
  }
  /// The `expected` of a sealed batch, for BusyReplicas::wait_until().
  Nanos expected_delay(const PendingBatch& batch) const {
    return batch.has_costly_reads ? context_.admission.expected_delay() : 0;
  }
  /// Stops filling the batch without sending it.
  void discard() { batch_ = nullptr; }
  /// Ends the batch, sets its `bytes`, and returns the value that describes them. The batch is
  /// compressed unless `packer` is null.
  consensus::Value seal(consensus::PartitionMask mask, std::uint16_t replier, BatchPacker* packer) {
    const ClientOptions& options = context_.options;
    const dataplane::Endpoint client = context_.transport.endpoint();
    PendingBatch& batch = *std::exchange(batch_, nullptr);
    if (batch.tag_rules_version != context_.tag_rules_version()) [[unlikely]] {
      batch.tag_rules_version = context_.tag_rules_version();
      for (PendingCommand& command : batch.commands) {
        if (command.kind == PendingCommand::Kind::kCommand) command.needed_partitions = 0;
      }
    }
    *reinterpret_cast<BatchHeader*>(arena_.at()) = {
        .version = kBatchVersion,
        .count = static_cast<std::uint16_t>(batch.count()),
        .proposer = raw(options.node),
        .epoch = options.epoch,
        .sequence = batch.sequence,
        .mask = raw(mask),
        .reply_address = client.address,
        .reply_port = client.port,
        .replier = replier};
    used_ = context_.indexer.append_index({arena_.at(), options.value_bytes_max}, used_,
                                          context_.groups.layout_for_index());
    const std::uint32_t bytes = packer != nullptr ? packer->pack({arena_.at(), used_}) : used_;
    batch.bytes = arena_.commit(bytes);
    context_.count(ClientCounter::kBytesSaved, used_ - bytes);
    context_.count(ClientCounter::kCommands, batch.count());
    const std::uint64_t hash = dataplane::hash_bytes(batch.bytes.bytes());
    return {{options.node, options.epoch, batch.sequence}, hash, mask, bytes};
  }

 private:
  static constexpr std::uint32_t kPrefetchedBytes = 2'048;
  static constexpr std::uint32_t kPrefetchedCommands = 8;

  ClientContext& context_;
  BlockArena arena_;
  PendingBatch* batch_ = nullptr;
  std::uint32_t used_ = 0;  // bytes of batch_
  Nanos began_at_ = 0;
};

}  // namespace annulus::statemachine
