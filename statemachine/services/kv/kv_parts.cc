// Commands whose key classes need nothing of each other. Each worker, or each of the replicas among
// which the state is divided, executes them for its own classes, and the answers are merged here.
#include <algorithm>
#include <array>
#include <cstring>

#include "statemachine/services/kv/kv.h"
#include "statemachine/services/kv/kv_answers.h"
#include "statemachine/services/kv/redis/keys/tag_placement.h"
#include "statemachine/services/kv/redis/routing.h"

namespace annulus::statemachine::kv {
namespace {

/// The keys of all parts; or, from some place on, as many as were wanted and what came with them.
void merge_keys(const KvCommand& scan, std::span<const PartAnswer> parts, Replies& replies) {
  const std::span<std::byte> room = replies.reserve(replies.reply_bytes_max());
  const bool around = (scan.flags & kAround) != 0;
  const auto at = std::ranges::find_if(
      parts, [&scan](const PartAnswer& each) { return each.classes.has(class_of_scan(scan)); });
  const std::size_t first = around ? static_cast<std::size_t>(at - parts.begin()) : 0;
  std::size_t used = sizeof(u64le);
  std::int64_t count = 0;
  std::uint64_t next = 0;
  for (std::size_t i = 0; i < parts.size(); ++i) {
    const PartAnswer& part = parts[(first + i) % parts.size()];
    const Bytes keys = part.bytes.subspan(sizeof(u64le));
    if (used + keys.size() > room.size()) {
      if (scan.last == kAllKeys) return replies.done(CommandStatus::kTooLarge);
      break;
    }
    if (!keys.empty()) std::memcpy(&room[used], keys.data(), keys.size());
    used += keys.size();
    KeysReply reply(part.bytes);
    for (Bytes key; reply.next(key);) ++count;
    next = reply.next();
    const bool more = !around && next != 0 && next != (std::uint64_t{part.classes.last} + 1) << 32;
    if (scan.last != kAllKeys && (more || count >= std::max<std::int64_t>(scan.last, 1))) break;
  }
  const u64le wire = around || scan.last == kAllKeys ? 0 : next;
  std::memcpy(room.data(), &wire, sizeof(wire));
  replies.done(CommandStatus::kOk, static_cast<std::uint32_t>(used));
}

/// Each part has answered for its own keys, as far as these are in `held`, in the command's order.
template <typename ClassOf>
void merge_reads(const KvCommand& command, const KeyClasses& held, ClassOf&& class_at,
                 std::span<const PartAnswer> parts, Replies& replies) {
  const std::span<std::byte> room = replies.reserve(replies.reply_bytes_max());
  std::array<std::size_t, 256> taken{};  // by part
  CHECK(parts.size() <= taken.size());
  std::size_t used = 0;
  Bytes key;
  Bytes value;
  for (ItemReader items(command); items.next(key, value);) {
    const std::uint32_t key_class = class_at(key);
    if (!held.has(key_class)) continue;
    const auto part = std::ranges::find_if(
        parts, [key_class](const PartAnswer& each) { return each.classes.has(key_class); });
    CHECK(part != parts.end());
    std::size_t& at = taken[static_cast<std::size_t>(part - parts.begin())];
    // A client merges what it got from the network, which may answer fewer keys than it should.
    const std::size_t left = part->bytes.size() - at;
    u32le bytes;
    if (left < sizeof(bytes)) return replies.done(CommandStatus::kMalformed);
    std::memcpy(&bytes, part->bytes.data() + at, sizeof(bytes));
    const std::size_t size = sizeof(bytes) + (bytes == ReadManyReply::kAbsent ? 0 : bytes.get());
    if (left < size) return replies.done(CommandStatus::kMalformed);
    if (used + size > room.size()) return replies.done(CommandStatus::kTooLarge);
    std::memcpy(room.data() + used, part->bytes.data() + at, size);
    at += size;
    used += size;
  }
  replies.done(CommandStatus::kOk, static_cast<std::uint32_t>(used));
}

/// The parts are either all of the workers of one replica, or all of whole partitions.
KvStatus merge_status(const KeyClasses& held, std::span<const PartAnswer> parts) {
  const bool of_workers = parts[0].bytes.size() == sizeof(KvStatusPart);
  const auto status_of = [of_workers](const PartAnswer& part) {
    return of_workers ? decode_as<KvStatusPart>(part.bytes).status
                      : decode_as<KvStatus>(part.bytes);
  };
  KvStatus all = status_of(parts[0]);
  for (const PartAnswer& part : parts.subspan(1)) {
    const KvStatus one = status_of(part);
    all.used_bytes = of_workers ? all.used_bytes + one.used_bytes
                                : std::max(all.used_bytes.get(), one.used_bytes.get());
    all.total_bytes = all.total_bytes + one.total_bytes;
    all.expiring = all.expiring + one.expiring;
    all.time = std::max(all.time.get(), one.time.get());
    if (of_workers && part.classes.has(held.first)) all.offset = one.offset;
    all.replica_time = std::min(all.replica_time.get(), one.replica_time.get());
  }
  return all;
}

KvDatabaseCounts merge_database_counts(std::span<const PartAnswer> parts) {
  KvDatabaseCounts all{};
  for (const PartAnswer& part : parts) {
    const auto one = decode_as<KvDatabaseCounts>(part.bytes);
    for (std::size_t i = 0; i < kDatabases; ++i) {
      all.keys[i] = all.keys[i] + one.keys[i];
      all.expiring[i] = all.expiring[i] + one.expiring[i];
    }
  }
  return all;
}

}  // namespace

bool KvService::divides(const Command& command) const {
  if (command.body.size() < sizeof(KvHead)) return false;
  const auto& head = *reinterpret_cast<const KvHead*>(command.body.data());
  const auto op = static_cast<KvOp>(head.op);
  return op == KvOp::kTime || op == KvOp::kClear || op == KvOp::kSetOffset || op == KvOp::kCount ||
         op == KvOp::kCountExpiring || op == KvOp::kStatus || keys_apart(op, head.flags);
}

/// Unlike other services it may have a state at the first call, which is then converted.
bool KvService::hold(const KeyClasses& classes) {
  if (!table_.is_placed_by_tag()) redis::place_keys_by_tag(table_, owners_[0]->owner());
  held_ = classes;
  table_.clocks().set_main_class(std::min(classes.first, kKeyClasses - 1));
  if (classes.first != 0) forget({0, classes.first - 1});
  if (classes.last < kKeyClasses) forget({classes.last + 1, kKeyClasses});
  for (const auto& owner : owners_) owner->hold(classes);
  return true;
}

/// A scan goes through the key classes in order, from where it was.
KeyClasses KvService::needs(const Command& command) const {
  if (redis::is_redis_body(command.body)) return redis::needed_classes(table_, command.body);
  KvCommand decoded;
  if (decode(command.body, decoded) != CommandStatus::kOk) return {0, 0};
  if (decoded.op == KvOp::kScan && !of_all_keys(decoded)) {
    return {class_of_scan(decoded), kKeyClasses - 1};
  }
  return OwnedService::needs(command);
}

bool KvService::spreads(const Command& command) const {
  if (redis::is_redis_body(command.body)) return redis::spreads(command.body);
  KvCommand decoded;
  if (decode(command.body, decoded) != CommandStatus::kOk) return false;
  return keys_apart(decoded.op, decoded.flags) || (!has_items(decoded.op) && decoded.key.empty());
}

void KvService::execute_part(std::uint32_t owner, const Command& command, const KeyClasses& classes,
                             Replies& replies) {
  owners_[owner]->execute_part(command, classes, replies);
}

void KvService::merge(const Command& command, std::span<const PartAnswer> parts,
                      Replies& replies) const {
  for (const PartAnswer& part : parts) {
    if (part.status != CommandStatus::kOk) return replies.done(part.status);
  }
  if (redis::is_redis_body(command.body)) return redis::merge(command.body, parts, replies);
  KvCommand decoded;
  CHECK(decode(command.body, decoded) == CommandStatus::kOk);
  if (decoded.op == KvOp::kReadMany) {
    const auto class_at = [this](Bytes key) { return class_of(table_.place_hash(key)); };
    return merge_reads(decoded, held_, class_at, parts, replies);
  }
  if (decoded.op == KvOp::kScan) return merge_keys(decoded, parts, replies);
  if (decoded.op == KvOp::kPutMany || decoded.op == KvOp::kClear) {
    return replies.done(CommandStatus::kOk);
  }
  if (decoded.op == KvOp::kStatus) return answer_with(replies, merge_status(held_, parts));
  if (decoded.op == KvOp::kSetOffset) return answer(replies, CommandStatus::kOk, parts[0].bytes);
  if (decoded.op == KvOp::kTime) {
    std::int64_t latest = 0;
    for (const PartAnswer& part : parts) latest = std::max(latest, decode_integer(part.bytes));
    return answer_integer(replies, static_cast<std::uint64_t>(latest));
  }
  if (scope_of(decoded).database == KvScope::kEvery) {
    return answer_with(replies, merge_database_counts(parts));
  }
  std::uint64_t sum = 0;
  for (const PartAnswer& part : parts) {
    sum += static_cast<std::uint64_t>(decode_integer(part.bytes));
  }
  answer_integer(replies, sum);
}

}  // namespace annulus::statemachine::kv
