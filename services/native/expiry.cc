// The native operations that set or return when a key expires, and those of the ordered clock.
#include <algorithm>
#include <cstddef>
#include <cstring>

#include "consensus/clock/cluster_clock.h"
#include "services/kv/collections/collection.h"
#include "services/kv/table/earliest_sweep.h"
#include "services/kv/table/kv_garbage.h"
#include "services/kv/table/kv_sweep.h"
#include "services/kv/undo/undo_log.h"
#include "services/native/families.h"
#include "services/redis/body.h"
#include "services/redis/notifications/key_events.h"
#include "services/replayed/kv_expiry.h"

namespace annulus::statemachine::kv::native {
namespace {

/// What a worker answers to its part of a kStatus. Its size tells it from the answer of a whole
/// partition: the used bytes of workers add up, while those of partitions do not.
struct KvStatusPart {
  KvStatus status;
  u64le zero;
};
static_assert(sizeof(KvStatusPart) <= kReplyBytesLeast);

/// Returns kOk or kNoSpace. The key exists.
CommandStatus set_expiry(const Operation& op, Expiry expiry) {
  if (op.has_passed(expiry)) {
    op.remove();
    return CommandStatus::kOk;
  }
  const KvEntry& entry = *op.entry;
  if (entry.is_collection()) {
    Collection collection;
    collection.open(op.table, op.owner, as_text(op.command.key), op.probe.hash, entry.type(),
                    &entry);
    collection.set_expiry(expiry);
    collection.commit();
    return CommandStatus::kOk;
  }
  const std::span<std::byte> tail = op.context.scratch(entry.tail_bytes);
  if (op.owner.undo != nullptr && op.owner.rules.prices_kept_values()) {
    count_bytes(tail.size());
  }
  std::copy_n(entry.tail(), tail.size(), tail.begin());
  // The headroom is to give every key of a full store a TTL, so only the entries have to fit it.
  if (op.command.uses_headroom && op.owner.weight_max != KvTable::kNoLimit) {
    op.owner.weight_max += index_weight_at(op.owner.rules) * (op.owner.expiring + 1);
  }
  return op.store(tail, expiry, entry.pieces());
}

/// The clock that an operation without a key answers with. The clock of a class that is not held is
/// not stored, so a part that has only such classes reports no time.
KvClassClock reported_clock(const Operation& op) {
  if (!op.context.part) return op.table.clocks().main();
  const KeyClasses& classes = op.context.classes;
  const bool holds_any = classes.first <= std::min(classes.last, kKeyClasses - 1);
  return holds_any ? op.table.clocks()[classes.first] : KvClassClock{};
}

/// Only such a reply may differ between replicas.
bool is_reply_unstored(const Operation& op) {
  return op.header != nullptr && (op.header->flags & kReadOnly) != 0;
}

/// Fills in only the fields that concern time.
KvStatus clock_status(const Operation& op, const KvClassClock& clock) {
  KvStatus status{};
  status.time = clock.now;
  status.offset = static_cast<std::uint64_t>(clock.offset);
  status.replica_time =
      is_reply_unstored(op) && op.context.clock != nullptr ? op.context.clock() : 0;
  return status;
}

bool asks_for_removals(const KvCommand& command) { return (command.flags & kRemovalsFlag) != 0; }

/// Returns true if a tick with kSearch may have left expired keys.
bool sweep_at_tick(const Operation& op) {
  if (op.has(kNoSweep) || !op.replies.rules().has_outputs()) {
    (op.has(kNoSweep) ? collect_garbage : sweep_expired)(op.table, op.owner, op.context.classes);
    return false;
  }
  SweepOptions options{.searches = op.has(kSearch)};
  if (op.command.events != 0) {
    options.on_expired = [&op](std::uint32_t key_class, Bytes key) {
      redis::output_expired(op.owner, redis::events_of(op.command), key, key_class);
    };
    options.on_fields_expired = [&op](std::uint32_t key_class, Bytes key, bool is_removed) {
      redis::output_expired_fields(op.owner, redis::events_of_tick(op.command), key, key_class,
                                   is_removed);
    };
  }
  const auto sweep = op.replies.rules().sweeps_earliest_first() ? sweep_earliest : sweep_backlog;
  return sweep(op.table, op.owner, op.context.classes, options) && options.searches;
}

}  // namespace

Expiry wanted_expiry(const Operation& op) {
  std::int64_t at = op.command.last;
  if (op.has(kAbsolute)) {
    if (at == 0) return kNoExpiry;
    at = std::clamp<std::int64_t>(at, 1, kTimeMax) + op.clock().offset;
  } else if (__builtin_add_overflow(at, static_cast<std::int64_t>(op.now()), &at)) {
    at = kTimeMax;
  }
  return static_cast<Expiry>(std::clamp<std::int64_t>(at, 1, kTimeMax));
}

void expire(const Operation& op) {
  if (op.entry == nullptr) return op.done(CommandStatus::kNotFound);
  const Expiry expiry = wanted_expiry(op);
  const Expiry before = op.expiry();
  // Subtracting 1 makes kNoExpiry the latest time.
  const bool is_refused =
      (op.has(kNotExists) && before != kNoExpiry) || (op.has(kExists) && before == kNoExpiry) ||
      (op.has(kLater) && expiry - 1 <= before - 1) || (op.has(kSooner) && expiry - 1 >= before - 1);
  op.done(is_refused ? CommandStatus::kRefused : set_expiry(op, expiry));
}

void read_and_expire(const Operation& op) {
  if (op.entry == nullptr) return op.done(CommandStatus::kNotFound);
  const std::uint32_t bytes = op.entry->value_bytes();
  const std::span<std::byte> room = op.replies.reserve(bytes);
  if (room.size() < bytes) return op.done(CommandStatus::kTooLarge);
  op.value().copy(0, room);
  const CommandStatus status = set_expiry(op, wanted_expiry(op));
  op.done(status, status == CommandStatus::kOk ? bytes : 0);
}

void compare_and_end(const Operation& op) {
  if (op.entry == nullptr) return op.done(CommandStatus::kNotFound);
  if (!(op.value() == op.command.expected) || (op.has(kProlong) && !op.entry->expires())) {
    return op.done(CommandStatus::kRefused);
  }
  if (op.command.op == KvOp::kCompareAndRemove) {
    op.remove();
    return op.done(CommandStatus::kOk);
  }
  if (!op.has(kProlong)) return op.done(set_expiry(op, wanted_expiry(op)));
  const std::int64_t more = std::clamp<std::int64_t>(op.command.last, -kTimeMax, kTimeMax);
  const std::int64_t at = static_cast<std::int64_t>(op.expiry()) + more;
  op.done(set_expiry(op, static_cast<Expiry>(std::clamp<std::int64_t>(at, 1, kTimeMax))));
}

void read_expiry(const Operation& op) {
  if (op.entry == nullptr) return op.done(CommandStatus::kNotFound);
  const Expiry expiry = op.expiry();
  const std::uint64_t now = op.now();
  const auto calendar = static_cast<std::uint64_t>(
      std::max<std::int64_t>(static_cast<std::int64_t>(expiry) - op.clock().offset, 1));
  answer_with(op.replies,
              KvExpiry{expiry == kNoExpiry ? 0 : calendar, expiry > now ? expiry - now : 0});
}

/// The clocks of classes that are not held advance too.
void set_time(const Operation& op) {
  const Rules rules = op.replies.rules();
  if ((op.has(kNoSweep) && !rules.has_settings()) || (op.has(kSearch) && !rules.has_outputs())) {
    return op.done(CommandStatus::kMalformed);
  }
  op.table.advance(static_cast<std::uint64_t>(op.command.first),
                   op.context.part.value_or(KeyClasses{}), op.has(kWatch));
  const std::uint64_t more = sweep_at_tick(op) ? kMoreExpired : 0;
  answer_integer(op.replies, reported_clock(op).now | more);
}

void set_offset(const Operation& op) {
  if (op.has(kProvisional) && !op.replies.rules().has_provisional_time()) {
    return op.done(CommandStatus::kMalformed);
  }
  op.table.clocks().set_offset(op.command.first, op.has(kProvisional),
                               op.context.part.value_or(KeyClasses{}));
  answer_integer(op.replies, static_cast<std::uint64_t>(op.command.first));
}

void read_clock(const Operation& op) {
  const KvStatus status = clock_status(op, op.clock());
  answer_with(op.replies, KvClockReading{.is_provisional = op.clock().is_provisional ? 1U : 0U,
                                         .time = status.time,
                                         .offset = status.offset,
                                         .replica_time = status.replica_time});
}

void report_status(const Operation& op) {
  if (asks_for_removals(op.command)) {
    if (!is_reply_unstored(op)) return op.done(CommandStatus::kMalformed);
    KvRemovals removals = op.table.removals().sum(op.context.classes);
    removals.unfreed_bytes = static_cast<std::uint64_t>(garbage_weight(op.table));
    return answer_with(op.replies, removals);
  }
  const KvDirectory& directory = op.table.directory();
  KvStatus status = clock_status(op, reported_clock(op));
  status.used_bytes = status.total_bytes =
      static_cast<std::uint64_t>(directory.counted_weight(op.context.classes, op.owner.rules));
  status.limit_bytes = static_cast<std::uint64_t>(op.table.limit());
  status.expiring = directory.count_expiring(op.context.classes, op.at_level(kAllDatabases));
  const KeyClasses& classes = op.context.classes;
  for (std::uint32_t c = classes.first; c < kKeyClasses && c <= classes.last; ++c) {
    status.expiring = status.expiring + directory.timed_hashes(c);
  }
  if (op.context.part) return answer_with(op.replies, KvStatusPart{status, 0});
  answer_with(op.replies, status);
}

void merge_times(const Merge& merge) {
  std::int64_t latest = 0;
  for (const PartAnswer& part : merge.parts) latest = std::max(latest, decode_integer(part.bytes));
  answer_integer(merge.replies, static_cast<std::uint64_t>(latest));
}

/// The parts are either all of the workers of one replica, or all of whole partitions.
void merge_status(const Merge& merge) {
  if (asks_for_removals(merge.command)) {
    KvRemovals sum{};
    for (const PartAnswer& part : merge.parts) sum += decode_as<KvRemovals>(part.bytes);
    return answer_with(merge.replies, sum);
  }
  const bool of_workers = merge.parts[0].bytes.size() == sizeof(KvStatusPart);
  const auto status_of = [of_workers](const PartAnswer& part) {
    return of_workers ? decode_as<KvStatusPart>(part.bytes).status
                      : decode_as<KvStatus>(part.bytes);
  };
  KvStatus all = status_of(merge.parts[0]);
  for (const PartAnswer& part : merge.parts.subspan(1)) {
    const KvStatus one = status_of(part);
    all.used_bytes = of_workers ? all.used_bytes + one.used_bytes
                                : std::max(all.used_bytes.get(), one.used_bytes.get());
    all.total_bytes = all.total_bytes + one.total_bytes;
    all.expiring = all.expiring + one.expiring;
    all.time = std::max(all.time.get(), one.time.get());
    if (of_workers && part.classes.has(merge.held.first)) all.offset = one.offset;
    all.replica_time = std::min(all.replica_time.get(), one.replica_time.get());
  }
  answer_with(merge.replies, all);
}

}  // namespace annulus::statemachine::kv::native
