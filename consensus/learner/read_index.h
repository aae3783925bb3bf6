// Holds a replica's batches of reads that take no place in the order. A batch is released, in order
// of arrival, once all instances below its index are with the workers (docs/internals/reads.md).
// Batches that may be stale wait only for what their client has seen. The replica's network stage
// owns it.
#pragma once

#include <array>
#include <cstdint>

#include "consensus/effects.h"
#include "consensus/learner/delivery.h"
#include "consensus/learner/index_questions.h"
#include "consensus/ring.h"
#include "consensus/wire/port.h"
#include "dataplane/counters.h"

namespace annulus::consensus {

enum class ReadIndexCounter : std::uint8_t {
  kBatches,         // of reads, received
  kQuestions,       // asked
  kRepeated,        // further questions, because a read was late
  kReleased,        // batches handed to the worker
  kDropFull,        // too many wait: the client asks another replica
  kStale,           // batches that may be stale, received
  kSkippedAccepts,  // batches that a coordinator's index spared the wait for undecided writes
  kLeased,          // batches that got their index from a lease
  kCount,
};

class ReadIndex {
 public:
  /// A client whose batch is dropped waits for its timeout, so there is room for many clients.
  static constexpr std::uint32_t kBatchesMax = 512;
  static constexpr std::uint32_t kStaleMax = 64;  // and further ones, which may be stale
  /// While so many questions are unanswered, further batches gather for the next one.
  static constexpr std::uint32_t kQuestionsMax = 4;

  /// What the replica knows in this turn.
  struct View {
    Ballot ballot{};  // of the latest coordinator
    Instance decided_below{};
    const IndexBoard* local = nullptr;  // of the acceptor of its process, if it has one
  };

  /// `epoch`: of the node's start.
  ReadIndex(const Configuration& configuration, std::uint64_t epoch)
      : questions_(configuration, epoch) {}

  /// Whether add() would drop a batch, although there will probably be room soon.
  bool is_congested(Nanos now) {
    return next_ - first_ == kBatchesMax && now - at(first_).received < 100 * kMillisecond;
  }
  /// A whole batch of reads has come. `tells`: its answer is to say as of which instance it is.
  void add(const Value& value, const Slice& bytes, Nanos now, bool tells = false);
  /// One that may be stale, as of `from` or later. If too many wait, the oldest is dropped.
  void add_stale(const Value& value, const Slice& bytes, Instance from, Nanos now);
  void on_answer(const Received& in);
  /// Returns whether a batch still waits for its first index.
  bool lacks_index() { return decided_next_ != next_ && at(next_ - 1).below == kNoIndex; }
  /// Takes an index that a lease has made valid after the last add(). No question is then asked,
  /// unless a batch becomes late.
  void on_leased_index(Instance index);
  /// What its configuration refers to has changed.
  void on_configuration();

  /// Asks what is to be asked. Once a turn, with room for a frame to each acceptor.
  void tick(const View& view, Nanos now, Effects& effects);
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
    std::uint64_t question = 0;  // the first that is sent after its arrival
    bool is_leased = false;
  };
  static Delivery release(Read& read);
  Read& at(std::uint64_t number) { return reads_[number % kBatchesMax]; }
  void lower_indexes();

  IndexQuestions questions_;
  // Batches by number. Those from first_ to decided_next_ have an index that is known to be
  // decided, and need no further answer.
  std::array<Read, kBatchesMax> reads_;
  std::uint64_t first_ = 0;
  std::uint64_t decided_next_ = 0;
  std::uint64_t next_ = 0;
  std::array<Read, kStaleMax> stale_;  // oldest first
  std::uint32_t stale_count_ = 0;
  std::uint64_t answered_last_ = 0;  // The questions up to this one do not count as unanswered.
  Nanos repeated_at_ = 0;
  Nanos usual_wait_ = 0;  // the running mean of the time until a batch has a decided index
  Nanos deadline_ = kNever;
  dataplane::Counters<ReadIndexCounter> counters_;
};

}  // namespace annulus::consensus
