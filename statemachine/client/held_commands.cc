#include "statemachine/client/held_commands.h"

#include <utility>

namespace annulus::statemachine {
namespace {

/// A free slot keeps the memory of a body of at most this size for the next command.
constexpr std::size_t kHeldBytesKept = 2'048;

}  // namespace

std::span<std::byte> HeldCommands::add(const Submission& submission) {
  if (free_ == kNone) {
    free_ = static_cast<std::uint32_t>(slots_.size());
    slots_.emplace_back();
  }
  const std::uint32_t slot = free_;
  Held& held = slots_[slot];
  free_ = std::exchange(held.next, kNone);
  held.submission = submission;
  held.is_classified = false;
  if (held.memory.size() < submission.bytes) held.memory.resize(submission.bytes);
  memory_bytes_ += sizeof(Held) + submission.bytes;

  Queue& queue = queues_[submission.command.session];
  if (queue.first == kNone) queue.reason = HoldReason::kNone;
  link_after(queue, queue.last) = slot;
  queue.last = slot;
  if (!std::exchange(queue.is_listed, true)) listed_.push_back(submission.command.session);
  return {held.memory.data(), submission.bytes};
}

void HeldCommands::remove(Queue& queue, std::uint32_t previous) {
  const std::uint32_t slot = link_after(queue, previous);
  Held& held = slots_[slot];
  link_after(queue, previous) = std::exchange(held.next, free_);
  free_ = slot;
  if (queue.last == slot) queue.last = previous;
  memory_bytes_ -= sizeof(Held) + held.submission.bytes;
  if (held.memory.size() > kHeldBytesKept) held.memory = std::vector<std::byte>();
}

}  // namespace annulus::statemachine
