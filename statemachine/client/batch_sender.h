// A client's batches, from their first command until they are answered. It fills and proposes the
// ordered ones, and can order a batch's unanswered commands again. Its ReadBatches send the reads
// that are not ordered.
#pragma once

#include <algorithm>
#include <cstdint>
#include <cstring>
#include <memory>
#include <span>
#include <vector>

#include "consensus/proposer/proposer.h"
#include "statemachine/client/batch_pace.h"
#include "statemachine/client/client_session.h"
#include "statemachine/client/positioned_batches.h"
#include "statemachine/client/read_batches.h"

namespace annulus::statemachine {

class BatchSender {
 public:
  /// The arguments outlive it.
  BatchSender(ClientContext& context, std::span<ClientSession> sessions, ReadQueues& queues);

  consensus::Proposer& proposer() { return proposer_; }
  BatchBuilder& builder() { return builder_; }
  ReadBatches& reads() { return reads_; }
  PositionedBatches& positioned() { return positioned_; }
  /// The batch of either kind that has this sequence. It must be in flight, or being filled.
  PendingBatch& at(std::uint64_t sequence) {
    return consensus::Reader::reads(sequence) ? reads_.at(sequence)
                                              : batches_[sequence & (batches_.size() - 1)];
  }
  dataplane::Slice unpacked(const PendingBatch& batch);
  /// Calls `visit` for each ordered batch in flight.
  template <typename Visit>
  void for_each_ordered(const Visit& visit) {
    const std::uint64_t next = proposer_.next_sequence();
    for (std::uint64_t sequence = next - proposer_.outstanding(); sequence < next; ++sequence) {
      if (proposer_.outstanding(sequence)) visit(at(sequence));
    }
  }

  /// Finds the partitions that each command of a sealed batch needs, and leaves the batch unpacked.
  void locate(PendingBatch& batch);
  /// Tells the proposer which groups have yet to answer an ordered batch.
  void await_groups(PendingBatch& batch, Nanos now);

  /// Makes room in builder() for a command of `bytes`, including its header. Only a read may go to
  /// fewer `partitions` than all.
  [[gnu::always_inline]] bool make_room(
      std::uint32_t bytes, Nanos now,
      consensus::PartitionMask partitions = consensus::kAllPartitions) {
    const PendingBatch* const filling = builder_.batch();
    return (filling != nullptr && filling->partitions == partitions &&
            builder_.has_room_for(bytes)) ||
           begin_next(partitions, now);
  }
  /// Adds a command of kSystemService whose body is `head` and then `rest`, if there is room.
  template <typename Head>
  bool add_system_command(CommandHeader header, const Head& head, std::span<const std::byte> rest,
                          const PendingCommand& command, Nanos now) {
    header.service = kSystemService;
    header.bytes = static_cast<std::uint32_t>(sizeof head + rest.size());
    if (!make_room(command_bytes(header.bytes), now)) return false;
    std::byte* const body = builder_.append(header, command).data();
    std::memcpy(body, &head, sizeof head);
    std::ranges::copy(rest, body + sizeof head);
    return true;
  }
  /// Sends the batches of reads that are due, and returns when to be called again.
  Nanos poll_reads(bool drained, Nanos now);
  /// Proposes the batch that is being filled, if it is due.
  void propose_if_due(Nanos now);
  /// Proposes the batch that is being filled. Returns false if that has to wait.
  bool flush(Nanos now);
  /// Proposes the batch that begin_retry() has begun in this turn.
  void propose(Nanos now);
  /// When propose_if_due() has to be called, even if nothing arrives.
  Nanos due_at() const {
    return builder_.batch() != nullptr && may_propose() ? filled_at() : kNever;
  }

  /// Begins an empty batch that can be proposed at once. Returns false if that has to wait.
  bool begin_retry(Nanos now) {
    return flush(now) && may_propose() && begin(batches_.size() / 2, now);
  }
  /// Copies the commands that have no answer into the batch of begin_retry(), and proposes that.
  /// `batch` is dropped if `is_in_flight`.
  void resubmit(PendingBatch& batch, bool is_in_flight, Nanos now);
  /// Orders a late batch again under a new sequence. Returns false if that has to wait.
  bool reorder(PendingBatch& batch, bool is_oldest, Nanos now);

  /// Takes ClientContext::next_tag_rules, unless a batch in flight still needs the present ones.
  void switch_tag_rules(Nanos now);

  /// Ends a batch whose commands are all answered.
  void end(PendingBatch& batch, Nanos now);
  /// Ends a batch whose answers nobody waits for any more.
  void drop(PendingBatch& batch);

 private:
  bool may_propose() const {
    return proposer_.can_propose() && !reads_.is_awaited() && proposer_.link_has_room();
  }
  Nanos filled_at() const;
  bool begin_next(consensus::PartitionMask partitions, Nanos now);
  bool begin(std::size_t in_flight_max, Nanos now);
  std::uint16_t choose_replier(const PendingBatch& batch, consensus::PartitionMask group,
                               Nanos now);
  std::uint16_t further_repliers(const PendingBatch& batch, consensus::PartitionMask group,
                                 std::uint16_t replier, Nanos now);
  std::uint16_t choose_repliers(PendingBatch& batch, Nanos now);
  bool asks_all_replicas(std::uint16_t replier) const;
  consensus::PartitionMask mask_of(const PendingBatch& batch) const;
  CommandHeader renewed(CommandHeader header, const PendingCommand& command);

  ClientContext& context_;
  const std::span<ClientSession> sessions_;
  ReadQueues& queues_;
  BatchBuilder builder_;
  std::vector<PendingBatch> batches_;
  consensus::Proposer proposer_;
  ReadBatches reads_;
  PositionedBatches positioned_;
  BatchPace pace_;
  std::unique_ptr<BatchPacker> packer_;  // Both are null if nothing is compressed.
  std::unique_ptr<BatchUnpacker> unpacker_;
  Nanos proposed_at_ = 0;  // of the latest batch
};

}  // namespace annulus::statemachine
