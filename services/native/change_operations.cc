// The native operations on the ChangeLog.
#include <algorithm>

#include "services/native/families.h"

namespace annulus::statemachine::kv::native {
namespace {

/// A proxy that is further behind has its clients drop their caches.
constexpr std::uint32_t kChangesReplyBytesMax = 16U << 20U;

}  // namespace

void log_changes(const Operation& op) {
  if (!op.replies.rules().logs_changes()) return op.done(CommandStatus::kMalformed);
  const auto sent = static_cast<std::uint64_t>(op.command.first);
  const KeyClasses& classes = op.context.classes;
  for (std::uint32_t c = classes.first; c < kKeyClasses && c <= classes.last; ++c) {
    op.table.change_log().renew(c, op.replies.instance(),
                                std::max(sent, op.table.clocks()[c].now) + kChangeLeaseMs);
  }
  op.done(CommandStatus::kOk);
}

void read_changes(const Operation& op) {
  // Replicas answer differently, so the answer must not be cached as replicated state.
  if (op.header == nullptr || (op.header->flags & kReadOnly) == 0) {
    return op.done(CommandStatus::kMalformed);
  }
  const auto packed = static_cast<std::uint32_t>(op.command.last);
  const KeyClasses wanted{packed >> 8U & 0xffU, packed & 0xffU};
  if (!op.context.held.has(wanted)) return op.done(CommandStatus::kOtherPartition);
  const auto after = static_cast<std::uint64_t>(op.command.first);
  const ChangeLog& log = op.table.change_log();
  const std::span<std::byte> reply = op.replies.reserve(kChangesReplyBytesMax);
  std::span<std::byte> room = reply;
  for (std::uint32_t c = wanted.first; c <= wanted.last; ++c) {
    if (!op.context.classes.has(c)) continue;
    if (!log.is_on(c)) return op.done(CommandStatus::kNotFound);
    if (!log.read(c, after, op.replies.instance(), room)) return op.done(CommandStatus::kTooLarge);
  }
  op.done(CommandStatus::kOk, static_cast<std::uint32_t>(reply.size() - room.size()));
}

void merge_changes(const Merge& merge) {
  const std::span<std::byte> reply = merge.replies.reserve(kChangesReplyBytesMax);
  std::size_t used = 0;
  for (const PartAnswer& part : merge.parts) {
    if (part.bytes.size() > reply.size() - used)
      return merge.replies.done(CommandStatus::kTooLarge);
    detail::write(reply.data() + used, part.bytes);
    used += part.bytes.size();
  }
  merge.replies.done(CommandStatus::kOk, static_cast<std::uint32_t>(used));
}

}  // namespace annulus::statemachine::kv::native
