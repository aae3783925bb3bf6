// Reader role: a client's batches of reads that take no place in the order, on their way to a
// replica and back. Pure: messages and time in, effects out.
//
// Each goes to one replica (ReplicaRotation). One that is late, because it is dead, lacks
// its state, hears no majority, or is of a release that does not know such reads, is left in peace
// for a while, longer each time, and another one asked. A batch that nobody answered is given up:
// whoever owns it puts it into the order. One that may be stale is given up as soon as it is late,
// for its owner knows best how much it must show by now, and whether to ask another replica.
#pragma once

#include <array>
#include <cstdint>

#include "consensus/effects.h"
#include "consensus/learner/local_reads.h"
#include "consensus/proposer/busy_replicas.h"
#include "consensus/proposer/replica_rotation.h"
#include "consensus/proposer/reply_timer.h"
#include "consensus/ring.h"
#include "dataplane/counters.h"

namespace annulus::consensus {

struct ReaderOptions {
  PartitionMask partitions = kAllPartitions;  // replicas that hold all of these may answer
  std::uint32_t frame_bytes_max = 1'252;      // of the transport
  Nanos answer_within = 20 * kMillisecond;    // until delays have been measured
  /// A replica gets at least this long. The replica of the client's process, and the last one
  /// before a batch is given up, get ten times as long, so that a busy host does not have reads
  /// ordered.
  Nanos patience = 0;
  /// It says how long costly reads are waited for, and outlives the reader. It may be null.
  BusyReplicas* busy = nullptr;
};

enum class ReaderCounter : std::uint8_t {
  kBatches,   // sent
  kAnswered,  // in full
  kRepeated,  // sent to another replica, because the first was late
  kGivenUp,   // left to the order
  kCount,
};

class Reader {
 public:
  static constexpr std::uint32_t kWindow = 64;  // batches at a time
  static constexpr std::uint16_t kNobody = 0xffff;

  /// The reader only reads the state of its links from `transport`. Null means no links.
  Reader(const ReaderOptions& options, const Configuration& configuration,
         const dataplane::Transport* transport = nullptr);

  /// Sequences of batches of reads are marked: no value of the order has such a one.
  static constexpr bool reads(std::uint64_t sequence) { return (sequence & kMark) != 0; }
  static constexpr std::uint32_t place_of(std::uint64_t sequence) { return sequence % kWindow; }
  static constexpr std::uint64_t place_bit(std::uint64_t sequence) {
    return std::uint64_t{1} << place_of(sequence);
  }

  /// `replica` is asked first, through `channel`. They are null and kNobody if there is none.
  void set_local(LocalReads::Channel* channel, std::uint16_t replica) {
    local_channel_ = channel;
    local_ = replica;
  }

  /// Whether some replica of the group is expected to answer. The empty group stands for any.
  bool hopeful(Nanos now, PartitionMask group = {}) const;
  std::uint32_t in_use() const { return static_cast<std::uint32_t>(__builtin_popcountll(used_)); }
  std::uint64_t places_used() const { return used_; }
  /// Takes a place for a batch, and gives the sequence that it must bear. Needs a free one.
  /// The batch goes only to replicas that hold all partitions of `group`.
  std::uint64_t begin(PartitionMask group = {});
  /// Sends it: to `replica` unless that is kNobody, or was late. Needs room for kPerStepMax frames.
  /// `stale_from`: the answer may be stale, as of that instance or later; 0: it may not.
  /// `expected` is as in BusyReplicas::wait_until().
  void send(const Value& value, Slice bytes, std::uint16_t replica, Nanos now, Effects& effects,
            Instance stale_from = {}, Nanos expected = 0);
  /// Sends one that was given up, and may be stale, once more: to a replica that is avoided only if
  /// `persistent`. False: to nobody, or it was sent twice before. Needs the same room.
  bool send_again(std::uint64_t sequence, Instance stale_from, bool persistent, Nanos now,
                  Effects& effects);
  /// Its place is taken: it was begun, and has not ended.
  bool holds(std::uint64_t sequence) const {
    return (used_ & place_bit(sequence)) != 0 && at(sequence).sequence == sequence;
  }
  /// Whom it was sent to last.
  std::uint16_t replica_of(std::uint64_t sequence) const { return at(sequence).replica; }

  /// Something of a batch was answered, perhaps once it was over: the replica serves reads.
  void on_reply(std::uint16_t replica);
  /// Takes the place of on_reply() if the replica says that it is behind. It is then avoided,
  /// unless all others are.
  void on_reply_from_behind(std::uint16_t replica, Nanos now);
  /// A frame of the reply to a batch that it holds has arrived: see ReplyTimer::on_frame().
  void on_frame(std::uint64_t sequence, std::uint16_t replica, bool more_follows, Nanos now);
  /// It is answered in full.
  void on_answered(std::uint64_t sequence, Nanos now);
  /// Gives up a batch at once, because its group lacks some of its keys.
  void give_up(std::uint64_t sequence);
  /// It is over, answered or not.
  void drop(std::uint64_t sequence);

  /// What its configuration refers to has changed.
  void on_configuration() { find_answerers(); }
  /// Asks others where an answer is late, as far as `effects` has room. Returns when to call again.
  Nanos poll(Nanos now, Effects& effects);
  /// Places of batches that nobody answered; each until it is dropped, or sent again.
  std::uint64_t given_up() const { return given_up_; }
  /// When a batch in flight was sent first, and when last.
  Nanos first_sent_at(std::uint64_t sequence) const { return at(sequence).first_sent_at; }
  Nanos sent_at(std::uint64_t sequence) const { return at(sequence).sent_at; }
  std::uint64_t sequence_at(std::uint32_t place) const { return batches_[place].sequence; }

  const dataplane::Counters<ReaderCounter>& counters() const { return counters_; }

 private:
  static constexpr std::uint64_t kMark = std::uint64_t{1} << 63;

  struct Batch {
    std::uint64_t sequence = 0;
    Value value;
    Slice bytes;
    Nanos sent_at = 0;
    Nanos due = kNever;
    Nanos first_sent_at = 0;
    Nanos expected = 0;
    std::uint32_t sends = 0;
    std::uint16_t replica = kNobody;
    bool repeated = false;
    Instance stale_from{};
    PartitionMask group{};
  };
  Batch& at(std::uint64_t sequence) { return batches_[place_of(sequence)]; }
  const Batch& at(std::uint64_t sequence) const { return batches_[place_of(sequence)]; }
  std::uint16_t choose(PartitionMask group, Nanos now);
  bool serves(std::uint16_t replica, PartitionMask group) const;
  void on_late(const Batch& batch, Nanos now);
  void send_to(std::uint16_t replica, Batch& batch, Nanos now, Effects& effects);
  void find_answerers();
  Nanos late_at(const Batch& batch, Nanos now) const;

  const ReaderOptions options_;
  const Configuration& configuration_;
  const dataplane::Transport* const transport_;
  std::array<Batch, kWindow> batches_;
  std::uint64_t used_ = 0;      // bit by place
  std::uint64_t given_up_ = 0;  // likewise
  std::uint64_t begun_ = 0;
  ReplicaRotation answerers_;   // learners that hold every partition concerned
  std::size_t retry_turn_ = 0;  // among all of them, while every one is avoided
  std::array<Nanos, kLearnersMax> avoided_until_{};  // by learner; 0: it is not
  std::array<Nanos, kLearnersMax> avoided_for_{};
  std::array<Nanos, kLearnersMax> late_at_{};  // when that was found last
  LocalReads::Channel* local_channel_ = nullptr;
  std::uint16_t local_ = kNobody;
  ReplyTimer timer_;
  Nanos next_due_ = kNever;
  dataplane::Counters<ReaderCounter> counters_;
};

}  // namespace annulus::consensus
