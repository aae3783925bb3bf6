// Executes one worker's commands before they are decided, as in "High Performance State-Machine
// Replication" (DSN 2011). It holds their answers back, and keeps an inverse for every write. When
// a batch is decided, its answers are cached and sent. When it is cancelled, the inverses undo it.
#pragma once

#include <cstdint>
#include <span>
#include <vector>

#include "statemachine/execution/worker/executor.h"
#include "statemachine/execution/worker/inverses.h"

namespace annulus::statemachine {

/// So many proposed batches may be published and not yet decided.
constexpr std::uint32_t kUndecidedBatchesMax = 32;

class Speculation {
 public:
  Speculation(ExecutionContext& context, Executor& executor, std::uint32_t worker)
      : context_(context), executor_(executor), worker_(worker), batches_(kUndecidedBatchesMax) {}

  bool empty() const { return first_ == end_; }
  /// The ring position of the oldest batch that it holds. It must not be empty.
  std::uint64_t oldest_position() const { return at(first_).position; }

  /// Executes a task of the selected descriptor, which is at `position`. A shared command must have
  /// no other owner. Returns false, with nothing done, if the task has to wait for its decision.
  bool execute(std::uint64_t position, const Task& task);

  /// Notes that the worker has passed a proposed batch, even if it had no command in it. It must
  /// not count as finished before it is decided or cancelled.
  void hold(std::uint64_t position) { batch_at(position); }

  /// Commits the oldest batch if it is decided, or rolls everything back if it is cancelled.
  /// Returns false if it is still only proposed. It must not be empty.
  bool settle();

 private:
  struct HeldAnswer {
    const CommandHeader* header = nullptr;
    ClassId home{};
    std::uint32_t index = 0;
    CommandStatus status{};
    std::uint32_t bytes = 0;
  };
  struct Batch {
    std::uint64_t position = 0;
    std::vector<HeldAnswer> answers;
    std::vector<std::byte> answer_bytes;
    Inverses inverses;
    std::vector<std::uint64_t> hints;

    std::size_t held_bytes() const { return answer_bytes.size() + inverses.bytes(); }
  };

  Batch& at(std::uint64_t number) { return batches_[number % kUndecidedBatchesMax]; }
  const Batch& at(std::uint64_t number) const { return batches_[number % kUndecidedBatchesMax]; }
  Batch& batch_at(std::uint64_t position);
  bool keep_inverse(Batch& batch, std::uint8_t service, const Command& command);
  void commit(Batch& batch);

  ExecutionContext& context_;
  Executor& executor_;
  const std::uint32_t worker_;
  std::vector<Batch> batches_;  // a ring
  std::uint64_t first_ = 0;
  std::uint64_t end_ = 0;
};

}  // namespace annulus::statemachine
