// How a replica executes reads that take no place in the order: gathers them, asks a majority of
// the acceptors how far they have accepted, and lets the reads go once all up to there is with the
// worker. Those that may be stale wait for what their client has seen, and for no acceptor. Pure;
// part of a replica's network stage.
//
// Why they are linearizable (protocol.md T20). Whatever was answered before a read came was decided
// before, so a majority had accepted it. Any other majority that is asked after the read came has a
// member in common with that one, which names this instance or a later one. No clock is needed, and
// no coordinator: one that was deposed has no say in it.
//
// - One question is out at a time. It serves all reads that were here when it was first sent; those
//   that come later wait for the next. So acceptors pay for questions, however many reads there
//   are.
// - Who has lost its votes, or does not know yet what was decided before its configuration, gives
// no
//   answer. Nor does one that has accepted a change of members which it does not act under: what
//   was decided after that change may be known to the new members alone.
// - With other members the question is asked anew, of a majority of these.
#pragma once

#include <array>
#include <cstdint>

#include "consensus/effects.h"
#include "consensus/learner/delivery.h"
#include "consensus/ring.h"
#include "consensus/wire/port.h"
#include "dataplane/counters.h"

namespace annulus::consensus {

enum class ReadIndexCounter : std::uint8_t {
  kBatches,    // of reads, received
  kQuestions,  // asked
  kRepeated,   // questions whose answers were late
  kReleased,   // batches handed to the worker
  kDropFull,   // too many wait: the client asks another replica
  kStale,      // batches that may be stale, received
  kCount,
};

class ReadIndex {
 public:
  static constexpr std::uint32_t kBatchesMax = 64;
  static constexpr std::uint32_t kStaleMax = 64;  // and further ones, which may be stale

  /// `epoch`: of the node's start.
  ReadIndex(const Configuration& configuration, std::uint64_t epoch)
      : configuration_(configuration), epoch_(epoch) {}

  /// A whole batch of reads has come. `tells`: its answer is to say as of which instance it is.
  void add(const Value& value, const Slice& bytes, Nanos now, bool tells = false);
  /// One that may be stale, as of `from` or later. If too many wait, the oldest is dropped.
  void add_stale(const Value& value, const Slice& bytes, Instance from, Nanos now);
  void on_answer(const Received& in);
  /// What its configuration refers to has changed.
  void on_configuration();

  /// Asks what is to be asked. Once a turn, with room for a frame to each acceptor.
  void tick(Nanos now, Effects& effects);
  Nanos deadline() const { return deadline_; }

  /// The next batch to execute, if all below its index is among what lies before
  /// `delivered_below`.
  bool next(Instance delivered_below, Delivery& delivery);
  dataplane::Counters<ReadIndexCounter>& counters() { return counters_; }

 private:
  struct Read {
    Value value;
    Slice bytes;
    Nanos received = 0;
    Instance below{};  // all instances before it come first
    bool tells = false;
  };
  static Delivery release(Read& read);
  Read& at(std::uint64_t number) { return reads_[number % kBatchesMax]; }
  bool asking() const { return asked_ != indexed_; }

  const Configuration& configuration_;
  const std::uint64_t epoch_;
  // Batches by number: of those from first_ on, some have their index, and some more are asked for.
  std::array<Read, kBatchesMax> reads_;
  std::uint64_t first_ = 0;
  std::uint64_t indexed_ = 0;
  std::uint64_t asked_ = 0;
  std::uint64_t next_ = 0;
  std::array<Read, kStaleMax> stale_;  // oldest first
  std::uint32_t stale_count_ = 0;
  std::uint64_t question_ = 0;
  AcceptorSet answered_{};
  Instance highest_{};
  Nanos deadline_ = kNever;
  dataplane::Counters<ReadIndexCounter> counters_;
};

}  // namespace annulus::consensus
