#include "statemachine/execution/worker/call_trace.h"

#include <sys/uio.h>
#include <unistd.h>

#include <algorithm>
#include <type_traits>

namespace annulus::statemachine {
namespace {

/// The worker may change or unmap this memory at any moment, so the kernel does the reading: it
/// returns an error where a load would crash. The copy is valid if the call has not ended since.
bool copy_from_worker(void* to, const void* from, std::size_t bytes) {
  const iovec local{to, bytes};
  const iovec remote{const_cast<void*>(from), bytes};
  const ssize_t copied = process_vm_readv(getpid(), &local, 1, &remote, 1, 0);
  // This pairs with CallTrace::finish(), and keeps the caller's check behind the copy.
  std::atomic_thread_fence(std::memory_order_acquire);
  return copied == static_cast<ssize_t>(bytes);
}

template <typename T>
bool copy_from_worker(T& to, const T* from) {
  static_assert(std::is_trivially_copyable_v<T>);
  return copy_from_worker(&to, from, sizeof to);
}

}  // namespace

std::optional<CallTrace::Position> CallTrace::position() const {
  const std::uint64_t group = groups_.load(std::memory_order_acquire);
  Position position{.call = calls_.load(std::memory_order_acquire),
                    .group = group % 2 != 0 ? group : 0};
  if (position.call % 2 == 0 && position.group == 0) return std::nullopt;
  Replies replies({}, {}, kReplyBytesLeast);
  if (copy_from_worker(replies, &replies_)) {
    // A service may still be busy after its last reply.
    const std::size_t last = std::max<std::size_t>(count_.load(std::memory_order_acquire), 1) - 1;
    position.index = static_cast<std::uint32_t>(std::min<std::size_t>(replies.count(), last));
  }
  if (const consensus::Instance* const first = instances_.load(std::memory_order_acquire)) {
    const std::size_t stride = instance_stride_.load(std::memory_order_acquire);
    copy_from_worker(position.instance,
                     first + (position.group != 0 ? 0 : position.index * stride));
  }
  const bool is_current = position.group != 0 ? groups_.load(std::memory_order_acquire) == group
                                              : is_in_call(position.call);
  return is_current ? std::optional(position) : std::nullopt;
}

std::optional<CallTrace::CommandCopy> CallTrace::copy_command(const Position& position) const {
  CommandCopy copy{.service = service_.load(std::memory_order_acquire)};
  const Command* const commands = commands_.load(std::memory_order_acquire);
  Command command;
  Replies replies({}, {}, kReplyBytesLeast);
  // The length of the body can be trusted only after this check.
  if (commands == nullptr || !copy_from_worker(command, commands + position.index) ||
      !copy_from_worker(replies, &replies_) || !is_in_call(position.call)) {
    return std::nullopt;
  }
  copy.body.resize(command.body.size());
  const bool copied =
      copy_from_worker(copy.body.data(), command.body.data(), copy.body.size()) &&
      (command.header == nullptr || copy_from_worker(copy.header.emplace(), command.header)) &&
      (replies.group() == nullptr || copy_from_worker(copy.group.emplace(), replies.group()));
  if (!copied || !is_in_call(position.call)) return std::nullopt;
  return copy;
}

}  // namespace annulus::statemachine
