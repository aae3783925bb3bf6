// One worker's side of shared commands that it does not execute and answer alone. Owners leave the
// answers to their parts in the descriptor and go on. The collector, which owns the command's home
// class, merges them once they are all there, and goes on with other commands until then.
#pragma once

#include <atomic>
#include <cstdint>
#include <deque>
#include <span>
#include <vector>

#include "statemachine/execution/worker/executor.h"

namespace annulus::statemachine {

/// The bytes of one worker's parts that have not been merged. Nothing is published through it.
struct alignas(64) UnmergedBytes {
  std::atomic<std::uint64_t> bytes{0};
};

class PartCollector {
 public:
  /// `unmerged` has an element for each worker, and all their collectors share it.
  PartCollector(Executor& executor, std::uint32_t worker, std::span<UnmergedBytes> unmerged)
      : executor_(executor), worker_(worker), unmerged_(unmerged) {}

  /// False while this worker is so far ahead that its parts take too much memory. The slowest owner
  /// of a command has no unmerged parts, so it never waits for this.
  bool may_add_part() const;
  /// `number` counts the command's parts by ascending class.
  void add_part(Descriptor& descriptor, SharedCommand& command, std::uint32_t number,
                const KeyClasses& classes, Outcome outcome);
  /// Does this worker's share of a divided command, for which it owns `classes`. The descriptor is
  /// selected in the executor. Returns false if it has to wait for an earlier part.
  bool execute_part(Descriptor& descriptor, SharedCommand& command, const KeyClasses& classes);
  static bool is_complete(SharedCommand& command) {
    // Pairs with add_part(), and with the executing owner of a meeting.
    return std::atomic_ref(command.parts_done).load(std::memory_order_acquire) == command.parts;
  }

  /// This worker is the command's collector.
  void expect(Descriptor& descriptor, SharedCommand& command) {
    expected_.push_back({&descriptor, &command});
  }
  /// The commands from `place` on are rolled back, so none of them has a part yet.
  void forget(CommandPlace place) {
    while (!empty() && CommandPlace(expected_.back().descriptor->position,
                                    expected_.back().command->index) >= place) {
      expected_.pop_back();
    }
  }
  bool empty() const { return expected_.empty(); }
  /// Whether it has yet to answer the write with this session and sequence number.
  bool expects(const CommandHeader& write) const;
  /// The ring position of the oldest command that it expects. It must not be empty.
  std::uint64_t oldest_position() const { return expected_.front().descriptor->position; }
  /// Answers the complete commands of the oldest descriptor, which it selects in the executor.
  /// Returns false if there were none.
  bool collect();

 private:
  struct Expected {
    Descriptor* descriptor;
    SharedCommand* command;
  };

  Outcome merge(const SharedCommand& command, std::span<const Part> parts);
  void answer(Descriptor& descriptor, const SharedCommand& command);

  Executor& executor_;
  const std::uint32_t worker_;
  const std::span<UnmergedBytes> unmerged_;
  std::deque<Expected> expected_;
  std::vector<PartAnswer> answers_;
};

}  // namespace annulus::statemachine
