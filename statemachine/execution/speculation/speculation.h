// Executes one worker's commands tentatively: before they are decided, as in "High Performance
// State-Machine Replication" (DSN 2011), or while they or earlier commands may still escape from a
// guessed route (guess_board.h). It keeps an inverse for every write, and holds back answers, hints
// and the records for the tails. A commit releases those, and a rollback applies the inverses.
#pragma once

#include <cstdint>
#include <vector>

#include "statemachine/execution/checkpointing/held_changes.h"
#include "statemachine/execution/descriptor_reader.h"
#include "statemachine/execution/execution_context.h"
#include "statemachine/execution/worker/executor.h"
#include "statemachine/execution/worker/inverses.h"
#include "statemachine/execution/worker/part_collector.h"

namespace annulus::statemachine {

/// So many proposed batches may be published and not yet decided.
constexpr std::uint32_t kUndecidedBatchesMax = 32;

class Speculation {
 public:
  Speculation(ExecutionContext& context, Executor& executor, PartCollector& collector,
              std::uint32_t worker)
      : context_(context),
        executor_(executor),
        collector_(collector),
        worker_(worker),
        batches_(kBatchesMax) {}

  bool empty() const { return first_ == end_; }
  /// The ring positions of the batches that it holds. It must not be empty.
  std::uint64_t oldest_position() const { return at(first_).position; }
  std::uint64_t newest_position() const { return at(end_ - 1).position; }
  /// Whether it can take a batch at this position, or has it already.
  bool has_slot_for(std::uint64_t position) const {
    return end_ - first_ < kBatchesMax || newest_position() == position;
  }
  /// Whether it holds so much memory that further tasks have to wait for a commit.
  bool is_full() const { return held_bytes_ > kHeldBytesMax; }

  /// Notes a guessed command of other workers. What follows is tentative until they have passed it.
  void depend_on(CommandPlace guess) { guesses_end_ = {guess.position(), guess.index() + 1}; }
  /// Whether all that the worker has passed is final, so that a decided command needs no inverse.
  bool is_settled() { return empty() && is_confirmed(guesses_end_); }

  /// Executes a task of the selected descriptor. No other worker may touch its classes until the
  /// commit. Returns false, with nothing changed, if it cannot be undone or has escaped.
  bool execute(const Descriptor& descriptor, const Task& task);
  /// Notes that the worker has passed a tentative batch, even if it had no command in it. That must
  /// not count as finished while the worker may have to return to it.
  void hold(std::uint64_t position) { batch_at(position); }

  /// Commits as much of the oldest batch as is decided and depends on no open guess. Returns false
  /// if that is nothing. It must not be empty.
  bool commit_oldest();
  /// Undoes the commands from `place` on.
  void roll_back(CommandPlace place);

 private:
  static constexpr std::uint32_t kBatchesMax = 2 * kUndecidedBatchesMax;
  static constexpr std::size_t kHeldBytesMax = 4U << 20U;

  /// The lengths of a batch's lists before a command.
  struct Mark {
    std::size_t answer_bytes = 0;
    std::size_t inverses = 0;
    std::size_t changes = 0;
    std::size_t hints = 0;
    OutputBuffer::Mark outputs{};
  };
  struct HeldCommand {
    Task task;
    Mark begin;
    CommandStatus status{};
    bool was_undecided = false;
    Nanos cost = 0;
  };
  struct Batch {
    std::uint64_t position = 0;
    CommandPlace guesses_end;  // It depends on guesses below this place.
    std::vector<HeldCommand> commands;
    std::size_t committed = 0;  // Their inverses are released together with the rest.
    std::vector<std::byte> answer_bytes;
    Inverses inverses;
    HeldChanges changes;
    std::vector<std::uint64_t> hints;
    OutputBuffer* outputs = nullptr;  // the worker's, in the descriptor

    Mark end() const {
      return {answer_bytes.size(), inverses.count(), changes.count(), hints.size(),
              outputs != nullptr ? outputs->mark() : OutputBuffer::Mark{}};
    }
    std::size_t held_bytes() const {
      return answer_bytes.size() + inverses.bytes() + changes.bytes();
    }
    /// Undoes and drops all that follows the mark.
    void truncate(const Mark& mark);
  };

  Batch& at(std::uint64_t number) { return batches_[number % kBatchesMax]; }
  const Batch& at(std::uint64_t number) const { return batches_[number % kBatchesMax]; }
  Batch& batch_at(std::uint64_t position);
  bool is_confirmed(CommandPlace guesses_end);
  void commit(Descriptor& descriptor, const Batch& batch, const HeldCommand& held, const Mark& end);

  ExecutionContext& context_;
  Executor& executor_;
  PartCollector& collector_;
  const std::uint32_t worker_;
  std::vector<Batch> batches_;  // a ring
  std::uint64_t first_ = 0;
  std::uint64_t end_ = 0;
  std::size_t held_bytes_ = 0;
  CommandPlace guesses_end_;  // follows the last guess that the worker depends on
  CommandPlace confirmed_;    // the last result of GuessBoard::reached_by_all()
};

}  // namespace annulus::statemachine
