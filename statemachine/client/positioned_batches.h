// A client's positioned batches. Each is the copy of a batch with reads between its writes, so that
// these reads hold no write back. It lives until its reads and writes are answered.
//
// With one group of replicas, the replica of the client's process executes the copy in place of the
// proposed original, so the reads cost the log nothing. With several groups, the copy itself is
// proposed. It then *carries* its reads to the repliers of all groups.
#pragma once

#include <cstdint>
#include <deque>
#include <optional>
#include <vector>

#include "consensus/learner/local_reads.h"
#include "consensus/proposer/proposer.h"
#include "statemachine/client/read_queues.h"

namespace annulus::statemachine {

class PositionedBatches {
 public:
  /// The reads of one batch have at most this size, including their headers.
  static constexpr std::uint32_t kReadBytesMax = 256U << 10U;

  /// A replica of the client's process.
  struct Replica {
    consensus::LocalReads* reads = nullptr;
    consensus::LocalReads::Channel* channel = nullptr;
    std::uint16_t index = 0;  // among the learners
  };

  PositionedBatches(ClientContext& context, ReadQueues& queues);

  /// Returns a replica that is current and holds the client's partitions, or null. Copies that
  /// carry no reads go there from now on.
  const Replica* choose_replica();
  /// Whether further reads may be given a position.
  bool has_room() const { return has_room_; }
  /// The local replica, if it is current and belongs to the group.
  std::optional<std::uint16_t> local_replier(consensus::PartitionMask group) const;
  /// The replica that gets the next copy. Reads must have been given a position for it.
  std::uint16_t replier() const { return chosen_->index; }
  /// Whether carried reads have lately had no answer, so that their repliers may be dead.
  bool doubts_repliers(Nanos now) const { return now < doubts_until_; }

  /// A replica that was late gets positions again once it has answered something.
  void on_reply(std::uint16_t replica) {
    if (is_replica_late_ && replica == chosen_->index) is_replica_late_ = false;
  }

  /// Gives the replica the copy of a sealed batch, before that is proposed. `bytes` are unpacked.
  void hand_over(PendingBatch& batch, const dataplane::Slice& bytes);
  /// Returns the bytes of the copy of a sealed and unpacked batch, and makes `value` describe them.
  /// They are compressed unless `packer` is null.
  dataplane::Slice carry(PendingBatch& batch, BatchPacker* packer, consensus::Value& value);
  template <typename Visit>
  void for_each(const Visit& visit) {
    for (Copy& copy : copies_) visit(copy.batch);
  }
  /// Returns null if the batch has ended. In the result, a command that is no positioned read has
  /// its index in the original batch as its tag.
  PendingBatch* find(std::uint64_t sequence);
  /// Returns the copy that was proposed with this sequence, or null.
  PendingBatch* find_carrier(std::uint64_t sequence);

  /// Ends the batches that are answered, and appends the reads that should wait for their position
  /// no longer. Returns when to be called again.
  Nanos poll(const consensus::Proposer& proposer, Nanos now, std::vector<ReadTicket>& lost);

 private:
  struct Copy {
    PendingBatch batch;
    const Replica* replica = nullptr;  // It is null if the batch carries its reads.
    Nanos writes_ended_at = kNever;
  };

  PendingBatch& make_copy(PendingBatch& batch, const dataplane::Slice& bytes);
  void append(PendingBatch& copy, const CommandHeader& header, std::span<const std::byte> body,
              const PendingCommand& command);
  void append_read(PendingBatch& copy, const PositionedRead& place, const CommandHeader& write);
  void check_late(Copy& copy, Nanos now, std::vector<ReadTicket>& lost);

  ClientContext& context_;
  ReadQueues& queues_;
  std::vector<Replica> replicas_;
  Replica* chosen_ = nullptr;
  consensus::PartitionMask current_partitions_{};  // of the chosen replica, while it is current
  bool has_room_ = false;
  bool is_replica_late_ = false;
  std::deque<Copy> copies_;  // by ascending sequence
  std::vector<std::byte> memory_;
  std::uint32_t used_ = 0;  // bytes of memory_
  Nanos check_at_ = 0;
  Nanos doubts_until_ = 0;
};

}  // namespace annulus::statemachine
