// The commands that a client has accepted but may not send yet, in one queue for each session. A
// command is held if it could overtake an earlier read or is not admitted yet, and so is all that
// follows it in its session. CommandSequencer decides that, and takes the commands out again.
#pragma once

#include <cstdint>
#include <span>
#include <vector>

#include "statemachine/client/batch_builder.h"

namespace annulus::statemachine {

/// A command as its user has submitted it, without its body.
struct Submission {
  PendingCommand command;
  std::uint8_t service = 0;
  std::uint8_t flags = 0;
  std::uint32_t bytes = 0;
};

class HeldCommands {
 public:
  struct Held {
    Submission submission;
    std::vector<std::byte> memory;
    bool is_classified = false;  // Its kind says whether it takes constant time.
    std::uint32_t next = kNone;  // in its session, or among the free ones

    std::span<const std::byte> body() const { return {memory.data(), submission.bytes}; }
  };

  explicit HeldCommands(std::uint32_t sessions) : queues_(sessions) {}

  bool empty() const { return listed_.empty(); }
  bool is_full() const { return memory_bytes_ > kMemoryBytesMax; }
  // For these two, the session must have a held command.
  Held& first_of(std::uint32_t session) { return slots_[queues_[session].first]; }
  const Held& last_of(std::uint32_t session) const { return slots_[queues_[session].last]; }
  /// Why the session's commands have last had to wait.
  HoldReason& reason_of(std::uint32_t session) { return queues_[session].reason; }
  /// Appends a command to its session's queue, and returns where the caller writes its body.
  std::span<std::byte> add(const Submission& submission);

  /// Removes commands from the front of the session's queue for as long as `take` returns true.
  template <typename Take>
  void take_first(std::uint32_t session, const Take& take) {
    Queue& queue = queues_[session];
    while (queue.first != kNone && take(slots_[queue.first])) remove(queue, kNone);
  }
  /// Removes each command of the session for which `take` returns true.
  template <typename Take>
  void take_any(std::uint32_t session, const Take& take) {
    Queue& queue = queues_[session];
    for (std::uint32_t previous = kNone; link_after(queue, previous) != kNone;) {
      const std::uint32_t slot = link_after(queue, previous);
      take(slots_[slot]) ? remove(queue, previous) : void(previous = slot);
    }
  }
  /// Calls `visit` for each session that has held commands. It may remove some, but not add any.
  template <typename Visit>
  void for_each_session(const Visit& visit) {
    std::erase_if(listed_, [&](std::uint32_t session) {
      Queue& queue = queues_[session];
      if (queue.first != kNone) visit(session);
      queue.is_listed = queue.first != kNone;
      return !queue.is_listed;
    });
  }

 private:
  static constexpr std::uint32_t kNone = ~std::uint32_t{0};
  static constexpr std::uint64_t kMemoryBytesMax = 64U << 20U;

  struct Queue {
    std::uint32_t first = kNone;
    std::uint32_t last = kNone;
    bool is_listed = false;
    HoldReason reason = HoldReason::kNone;
  };

  std::uint32_t& link_after(Queue& queue, std::uint32_t previous) {
    return previous == kNone ? queue.first : slots_[previous].next;
  }
  /// Removes the command after `previous`, or the first one if that is kNone.
  void remove(Queue& queue, std::uint32_t previous);

  std::vector<Queue> queues_;
  std::vector<Held> slots_;
  std::uint32_t free_ = kNone;
  std::vector<std::uint32_t> listed_;  // the sessions whose queues may have commands
  std::uint64_t memory_bytes_ = 0;
};

}  // namespace annulus::statemachine
