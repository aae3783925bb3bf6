// Commands that say, or ask, when an entry ends.
#include <algorithm>

#include "statemachine/services/kv/kv_answers.h"
#include "statemachine/services/kv/kv_executor.h"
#include "statemachine/services/kv/table/kv_expiry.h"

namespace annulus::statemachine::kv {

std::uint64_t KvExecutor::now_for(const KvCommand& command, const KvTable::Probe& probe) const {
  const std::int64_t sent = std::clamp<std::int64_t>(command.first, 0, kTimeMax);
  return std::max(clock_of(probe).now, static_cast<std::uint64_t>(sent));
}

Expiry KvExecutor::wanted_expiry(const KvCommand& command, const KvTable::Probe& probe) const {
  std::int64_t at = command.last;
  if ((command.flags & kAbsolute) != 0) {
    if (at == 0) return kNoExpiry;
    at = std::clamp<std::int64_t>(at, 1, kTimeMax) + clock_of(probe).offset;
  } else if (__builtin_add_overflow(at, static_cast<std::int64_t>(now_for(command, probe)), &at)) {
    at = kTimeMax;
  }
  return static_cast<Expiry>(std::clamp<std::int64_t>(at, 1, kTimeMax));
}

/// False if there is no room to say it.
bool KvExecutor::set_expiry(const KvCommand& command, const KvTable::Probe& probe,
                            const KvEntry& entry, Expiry expiry) {
  if (ends_now(command, probe, expiry)) return table_.remove(owner_, probe, command.key);
  if (entry.is_collection()) {
    Collection collection;
    collection.open(table_, owner_, as_text(command.key), probe.hash, entry.type(), &entry);
    collection.set_expiry(expiry);
    return collection.commit();
  }
  const std::span<std::byte> tail = scratch(entry.tail_bytes);
  std::copy_n(entry.tail(), tail.size(), tail.begin());
  return table_.store(owner_, probe, command.key, tail, expiry, entry.pieces());
}

void KvExecutor::expire(const KvCommand& command, const KvTable::Probe& probe, Replies& replies) {
  const KvEntry* const entry = table_.find(probe, command.key);
  if (entry == nullptr) return replies.done(CommandStatus::kNotFound);
  const Expiry expiry = wanted_expiry(command, probe);
  const auto wants = [&command](KvFlag flag) { return (command.flags & flag) != 0; };
  const Expiry before = entry->expiry();
  // What does not end, 0, is the last of all: less by one, it is the greatest.
  const bool refused =
      (wants(kNotExists) && before != kNoExpiry) || (wants(kExists) && before == kNoExpiry) ||
      (wants(kLater) && expiry - 1 <= before - 1) || (wants(kSooner) && expiry - 1 >= before - 1);
  if (refused) return replies.done(CommandStatus::kRefused);
  const bool done = set_expiry(command, probe, *entry, expiry);
  replies.done(done ? CommandStatus::kOk : CommandStatus::kNoSpace);
}

void KvExecutor::read_and_expire(const KvCommand& command, const KvTable::Probe& probe,
                                 Replies& replies) {
  const KvEntry* const entry = table_.find(probe, command.key);
  if (entry == nullptr) return replies.done(CommandStatus::kNotFound);
  const std::uint32_t bytes = entry->value_bytes();
  const std::span<std::byte> room = replies.reserve(bytes);
  if (room.size() < bytes) return replies.done(CommandStatus::kTooLarge);
  table_.value_of(entry).copy(0, room);
  if (!set_expiry(command, probe, *entry, wanted_expiry(command, probe))) {
    return replies.done(CommandStatus::kNoSpace);
  }
  replies.done(CommandStatus::kOk, bytes);
}

/// kCompareAndRemove, kCompareAndExpire.
void KvExecutor::compare_and_end(const KvCommand& command, const KvTable::Probe& probe,
                                 Replies& replies) {
  const KvEntry* const entry = table_.find(probe, command.key);
  if (entry == nullptr) return replies.done(CommandStatus::kNotFound);
  const bool prolongs = command.op == KvOp::kCompareAndExpire && (command.flags & kProlong) != 0;
  if (!(table_.value_of(entry) == command.expected) || (prolongs && !entry->expires())) {
    return replies.done(CommandStatus::kRefused);
  }
  if (command.op == KvOp::kCompareAndRemove) {
    table_.remove(owner_, probe, command.key);
    return replies.done(CommandStatus::kOk);
  }
  Expiry expiry = wanted_expiry(command, probe);
  if (prolongs) {
    const std::int64_t more = std::clamp<std::int64_t>(command.last, -kTimeMax, kTimeMax);
    const std::int64_t at = static_cast<std::int64_t>(entry->expiry()) + more;
    expiry = static_cast<Expiry>(std::clamp<std::int64_t>(at, 1, kTimeMax));
  }
  const bool done = set_expiry(command, probe, *entry, expiry);
  replies.done(done ? CommandStatus::kOk : CommandStatus::kNoSpace);
}

void KvExecutor::read_expiry(const KvCommand& command, const KvTable::Probe& probe,
                             Replies& replies) {
  const KvEntry* const entry = table_.find(probe, command.key);
  if (entry == nullptr) return replies.done(CommandStatus::kNotFound);
  const Expiry expiry = entry->expiry();
  const std::uint64_t now = now_for(command, probe);
  const auto calendar = static_cast<std::uint64_t>(
      std::max<std::int64_t>(static_cast<std::int64_t>(expiry) - clock_of(probe).offset, 1));
  answer_with(replies,
              KvExpiry{expiry == kNoExpiry ? 0 : calendar, expiry > now ? expiry - now : 0});
}

/// The clock that a command without a key answers with. The clock of a class that is not held is
/// not stored, so a part that has only such classes reports no time.
KvClassClock KvExecutor::reported_clock() const {
  if (!part_) return table_.clocks().main();
  const bool holds_any = classes_.first <= std::min(classes_.last, kKeyClasses - 1);
  return holds_any ? table_.clocks()[classes_.first] : KvClassClock{};
}

/// kTime, kSetOffset.
void KvExecutor::set_clock(const KvCommand& command, Replies& replies) {
  const auto argument = static_cast<std::uint64_t>(command.first);
  if (command.op == KvOp::kSetOffset) {
    table_.clocks().set_offset(command.first, clock_classes());
    return answer_integer(replies, argument);
  }
  table_.advance(argument, clock_classes(), (command.flags & kWatch) != 0);
  sweep_expired(table_, owner_, classes_);
  answer_integer(replies, reported_clock().now);
}

/// Fills in only the fields that concern time.
KvStatus KvExecutor::clock_status(const KvClassClock& clock) const {
  const bool kept_nowhere = header_ != nullptr && (header_->flags & kReadOnly) != 0;
  KvStatus status{};
  status.time = clock.now;
  status.offset = static_cast<std::uint64_t>(clock.offset);
  status.replica_time = kept_nowhere && clock_ != nullptr ? clock_() : 0;
  return status;
}

/// kCountExpiring, kStatus, kReadClock.
void KvExecutor::report(KvOp op, const KvTable::Probe& probe, Replies& replies) {
  if (op == KvOp::kCountExpiring) {
    const SpaceMask spaces = spaces_at_level(replies, mask_of_space(0));
    return answer_integer(replies, table_.directory().count_expiring(classes_, spaces));
  }
  if (op == KvOp::kReadClock) return answer_with(replies, clock_status(clock_of(probe)));
  KvStatus status = clock_status(reported_clock());
  status.used_bytes = status.total_bytes =
      static_cast<std::uint64_t>(table_.directory().total_weight(classes_));
  status.limit_bytes = static_cast<std::uint64_t>(table_.limit());
  status.expiring =
      table_.directory().count_expiring(classes_, spaces_at_level(replies, kAllDatabases));
  if (part_) return answer_with(replies, KvStatusPart{status, 0});
  answer_with(replies, status);
}

}  // namespace annulus::statemachine::kv
