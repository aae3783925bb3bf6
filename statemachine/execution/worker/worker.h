// Follows the ring of descriptors, executes the commands of the key classes that it owns, and sends
// their replies. It waits for other workers only at a command that needs their classes and its own
// together. Proposed batches, and whatever follows a guess that may still escape, are executed
// tentatively (speculation.h). One core owns it.
#pragma once

#include <atomic>
#include <cstdint>
#include <span>

#include "dataplane/published_index.h"
#include "dataplane/stage.h"
#include "statemachine/execution/speculation/speculation.h"
#include "statemachine/execution/worker/executor.h"
#include "statemachine/execution/worker/part_collector.h"

namespace annulus::statemachine {

class Worker {
 public:
  /// Where it is in the descriptor at its position. Serving the ReadBypass does not change that.
  enum class State : std::uint8_t {
    kClosed,   // It has not begun the descriptor, or has gone back to an escape in it.
    kStopped,  // It has told the EscapeHandler that it is at the escape, with nothing tentative.
    kReading,  // It takes one task after another. No turn ends in this state.
    kHolding,  // It has read a task that has to wait.
    kMeeting,  // It has arrived at the meeting of its task, and waits for the other owners.
    kFailed,   // Its task cannot be tentative. It waits until that is final or has escaped.
  };

  Worker(ExecutionContext& context, Executor& executor, std::uint32_t number,
         std::span<UnmergedBytes> unmerged);

  dataplane::PollResult poll(Nanos now);

  /// Any thread: it has finished all descriptors below this position, and what it did for them is
  /// visible.
  std::uint64_t finished() const { return finished_.load(); }

 private:
  enum class Step : std::uint8_t {
    kProgress,
    kIdle,     // until a descriptor is published, decided or cancelled
    kWaiting,  // for another worker
  };

  /// Whether what it executes next may have to be rolled back. Later values are more certain.
  enum class Certainty : std::uint8_t {
    kProposed,   // The descriptor is not decided.
    kTentative,  // It is decided, but follows work that is not committed or a guess that is open.
    kFinal,
  };

  void enter(State next);
  void check_invariants() const;
  bool is_open() const { return state_ != State::kClosed && state_ != State::kStopped; }
  Step step(std::uint64_t published, std::uint64_t bypassed);
  Descriptor::State state_at(std::uint64_t position) const {
    return context_.ring.at(position).state.load(std::memory_order_acquire);
  }
  CommandPlace place() const { return {position_, next_index_}; }
  bool settle();
  void roll_back(CommandPlace first);
  Step stop_at(CommandPlace escape);
  const ClassFilter& filter_for(const Descriptor& descriptor);
  Step serve_bypass();
  void open(Descriptor& descriptor);
  Step close();
  Step execute(Descriptor& descriptor, Certainty certainty);
  bool try_task(Descriptor& descriptor, bool has_images, Certainty& certainty);
  bool execute_task(Descriptor& descriptor, bool has_images);
  Step seal(Descriptor& descriptor);
  void execute_beside_images(const Task& task);
  bool speculate(Descriptor& descriptor);
  bool attempt(const Descriptor& descriptor);
  bool pass_guess(Descriptor& descriptor, SharedCommand& command, Certainty& certainty);
  bool is_alone_in(const Descriptor& descriptor, const SharedCommand& command) const;
  bool is_involved_in(const SharedCommand& command) const;
  bool take_part(Descriptor& descriptor, SharedCommand& command);
  bool meet(Descriptor& descriptor, SharedCommand& command);

  ExecutionContext& context_;
  Executor& executor_;
  const std::uint32_t number_;
  const std::uint64_t bit_;
  PartCollector collector_;
  Speculation speculation_;
  ClassFilter owned_;
  std::uint32_t ownership_version_ = 0;

  // How far it has got.
  State state_ = State::kClosed;
  std::uint64_t position_ = 0;
  std::uint32_t next_index_ = 0;  // It has dealt with the commands of that batch below this one.
  std::uint64_t opened_end_ = 0;  // follows the furthest position that it has ever opened
  std::uint64_t bypassed_ = 0;    // batches of the ReadBypass that it has served
  const ClassFilter* filter_ = nullptr;  // It is set while the descriptor is open.
  DescriptorReader reader_;
  Task task_;
  std::uint32_t tasks_in_turn_ = 0;
  CopyBudget copies_;  // of this turn

  dataplane::PublishedIndex finished_;
};

}  // namespace annulus::statemachine
