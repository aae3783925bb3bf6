#include "services/kv_service/kv_growth.h"

#include <algorithm>
#include <map>
#include <string_view>
#include <vector>

#include "services/kv/eviction/overdraft.h"
#include "services/native/decode.h"
#include "services/native/kv_decimal.h"
#include "services/redis/body.h"
#include "services/redis/notifications/group_needs.h"

namespace annulus::statemachine::kv {
namespace {

/// Follows how large each key of a group can become. The sum of growth_of() is far too high for a
/// group that copies small values, or that writes to the same large value many times.
class GrowthBound {
 public:
  GrowthBound(const KvTable& table, const KeyClasses& held, Rules rules)
      : table_(table), held_(held), rules_(rules) {}

  void add(const KvCommand& command);
  std::int64_t bytes() const { return bytes_; }

 private:
  struct Size {
    std::uint64_t value_bytes = 0;
    bool expires = false;
    std::int64_t weight = 0;
  };

  Size& size_of(Bytes key);
  void grow(Bytes key, std::uint64_t value_bytes, bool expires);

  const KvTable& table_;
  const KeyClasses held_;
  const Rules rules_;
  std::map<std::string_view, Size> sizes_;
  std::int64_t bytes_ = 0;
};

GrowthBound::Size& GrowthBound::size_of(Bytes key) {
  const auto [at, is_new] =
      sizes_.try_emplace({reinterpret_cast<const char*>(key.data()), key.size()});
  const std::uint64_t hash = table_.place_hash(key);
  if (!is_new || !held_.has(class_of(hash))) return at->second;
  const KvEntry* const entry = table_.find(table_.locate(hash), key);
  if (entry != nullptr && !entry->is_collection()) {
    at->second = {entry->value_bytes(), entry->extended(), counted_weight(*entry, rules_)};
  }
  return at->second;
}

void GrowthBound::grow(Bytes key, std::uint64_t value_bytes, bool expires) {
  if (!held_.has(class_of(table_.place_hash(key)))) return;
  Size& size = size_of(key);
  size.value_bytes =
      std::clamp<std::uint64_t>(value_bytes, size.value_bytes, value_bytes_max_at(rules_));
  size.expires |= expires;
  const std::int64_t weight =
      entry_weight(key.size(), size.value_bytes + (size.expires ? KvEntry::kExtensionBytes : 0)) +
      (size.expires ? index_weight_at(rules_) : 0);
  bytes_ += weight - size.weight;
  size.weight = weight;
}

void GrowthBound::add(const KvCommand& command) {
  const Bytes key = command.key;
  const auto offset = static_cast<std::uint64_t>(command.first);
  switch (command.op) {
    case KvOp::kPut:
    case KvOp::kPutTimed:
    case KvOp::kCompareAndSet:
      return grow(key, command.value.size(), command.op == KvOp::kPutTimed);
    case KvOp::kAppend:
      return grow(key, size_of(key).value_bytes + command.value.size(), false);
    case KvOp::kWriteRange:
      return grow(key, offset + command.value.size(), false);
    case KvOp::kWriteBit:
      return grow(key, offset / 8 + 1, false);
    case KvOp::kIncrement:
    case KvOp::kAddDecimal:
      return grow(key, kDecimalBytesMax, false);
    case KvOp::kExpire:
    case KvOp::kReadAndExpire:
    case KvOp::kCompareAndExpire:
      return grow(key, 0, true);
    default:
      break;
  }
  ItemReader items(command);
  Bytes first;
  Bytes second;
  Bytes none;
  if (command.op == KvOp::kPutMany) {
    // It wants room as if all its keys were new.
    bytes_ += growth_of(command);
    while (items.next(first, second)) grow(first, second.size(), false);
  } else if (command.op == KvOp::kMove || command.op == KvOp::kCopy) {
    items.next(first, none);
    items.next(second, none);
    const Size source = size_of(first);
    grow(second, source.value_bytes, source.expires);
  } else {
    bytes_ += growth_of(command, rules_);
  }
}

/// What the Redis commands of a group need.
struct RedisNeeds {
  std::int64_t growth = 0;
  std::int64_t events = 0;
  bool uses_headroom = true;
  /// The native requests of the string commands that came as Redis commands for their events.
  std::vector<std::vector<std::byte>> native_bodies;
};

RedisNeeds redis_needs_of(std::uint8_t service, std::span<const AtomicCommand> group, Rules rules) {
  RedisNeeds needs;
  for (const AtomicCommand& part : group) {
    if (part.service != service) continue;
    const redis::ParsedBody parsed(part.body);
    if (!parsed.valid()) continue;
    if (parsed.notifies()) needs.events += redis::growth_of_events(parsed);
    if (parsed.notifies() && parsed.command().execute == nullptr) {
      needs.native_bodies.push_back(redis::native_body_of(parsed));
    }
    // What a command with unbounded growth needs shows only when it runs.
    const std::uint32_t growth = parsed.growth(rules);
    if (growth == 0 || growth == redis::kUnboundedGrowth) continue;
    needs.growth += growth;
    needs.uses_headroom &= parsed.command().may_use_headroom(rules);
  }
  return needs;
}

}  // namespace

bool group_fits(const KvTable& table, std::int64_t weight, const KeyClasses& held,
                std::uint8_t service, std::span<const AtomicCommand> group, Rules rules,
                Overdraft* overdraft) {
  const std::uint32_t value_bytes_max = value_bytes_max_at(rules);
  const RedisNeeds redis = redis_needs_of(service, group, rules);
  const auto for_each_growing = [&](const auto& visit) {
    const auto visit_body = [&](Bytes body) {
      KvCommand command;
      if (decode(body, command, value_bytes_max) != CommandStatus::kOk) return;
      if (const std::uint32_t growth = growth_of(command, rules, value_bytes_max); growth != 0) {
        visit(command, growth);
      }
    };
    for (const AtomicCommand& part : group) {
      if (part.service == service) visit_body(part.body);
    }
    for (const std::vector<std::byte>& body : redis.native_bodies) visit_body(body);
  };
  std::int64_t sum = 0;
  bool uses_headroom = redis.uses_headroom;
  for_each_growing([&](const KvCommand& command, std::uint32_t growth) {
    sum += growth;
    uses_headroom &= command.uses_headroom;
  });
  const std::int64_t room = (uses_headroom ? with_headroom(table.limit()) : table.limit()) - weight;
  // The events of one command can take the room of the next, but only if that one needs any.
  const auto fits = [&](std::int64_t growth) {
    return growth + (growth > 0 ? redis.events : 0) <= room;
  };
  if (sum + redis.growth == 0 || fits(sum + redis.growth)) return true;
  // This allocates, but only close to the limit or for groups with very large commands.
  GrowthBound bound(table, held, rules);
  for_each_growing([&](const KvCommand& command, auto) { bound.add(command); });
  const std::int64_t bounded = bound.bytes() + redis.growth;
  return fits(bounded) ||
         (overdraft != nullptr && overdraft->allows(weight + bounded + redis.events, rules));
}

}  // namespace annulus::statemachine::kv
