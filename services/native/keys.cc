// The native operations that name several keys.
#include <algorithm>
#include <array>
#include <cstring>

#include "services/kv/collections/expired_fields.h"
#include "services/kv/eviction/overdraft.h"
#include "services/native/families.h"

namespace annulus::statemachine::kv::native {
namespace {

/// Calls `visit(key, value, probe)` for the items in order, until it returns false. Looks up
/// several ahead.
template <typename Visit>
void for_each_item(const Operation& op, const Visit& visit) {
  constexpr std::uint32_t kGroup = 32;
  struct Located {
    Bytes key;
    Bytes value;
    KvTable::Probe probe;
  };
  std::array<Located, kGroup> items;
  ItemReader reader(op.command);
  for (std::uint32_t size = kGroup; size == kGroup;) {
    size = 0;
    while (size < kGroup && reader.next(items[size].key, items[size].value)) {
      const std::uint64_t hash = op.table.place_hash(items[size].key);
      if (!op.context.classes.has(class_of(hash))) continue;
      items[size].probe = op.table.locate(hash);
      KvIndex::prefetch_bucket(items[size].probe);
      ++size;
    }
    for (std::uint32_t i = 0; i < size; ++i) {
      KvIndex::prefetch_entry(items[i].probe,
                              entry_bytes(items[i].key.size(), items[i].value.size(), 0));
    }
    const std::uint64_t version = op.owner.version;
    for (std::uint32_t i = 0; i < size; ++i) {
      Located& item = items[i];
      if (version != op.owner.version) item.probe = op.table.locate(item.probe.hash);
      if (!visit(item.key, item.value, item.probe)) return;
    }
  }
}

/// A field changes its hash when it expires, and not only when it is removed.
KvVersion version_of_key(const Operation& op, Bytes key, const KvTable::Probe& probe,
                         bool is_exact) {
  constexpr std::uint32_t kBitsOfChanges = 33;
  const KvEntry* const entry = op.table.find(probe, key);
  KvVersion version = op.table.watches().version(probe.hash, is_exact, entry != nullptr);
  if (entry != nullptr && entry->has_field_times()) {
    const std::uint64_t expired = count_expired_fields(op.table, op.owner, *entry);
    version.changes = version.changes + (expired << kBitsOfChanges);
  }
  return version;
}

void check_values(const Operation& op) {
  if (!op.replies.rules().compares_values()) return op.done(CommandStatus::kMalformed);
  bool same = true;
  for_each_item(op, [&](Bytes key, Bytes value, const KvTable::Probe& probe) {
    const KvEntry* const entry = op.table.find(probe, key);
    same = entry == nullptr ? value.empty()
                            : !entry->is_collection() && op.table.value_of(entry) == value;
    return same;
  });
  op.done(same ? CommandStatus::kOk : CommandStatus::kRefused);
}

}  // namespace

void exist(const Operation& op) {
  std::uint64_t found = 0;
  for_each_item(op, [&](Bytes key, Bytes, const KvTable::Probe& probe) {
    found += op.table.find(probe, key) != nullptr ? 1 : 0;
    return true;
  });
  answer_integer(op.replies, found);
}

void read_many(const Operation& op) {
  std::uint32_t used = 0;
  bool fits = true;
  const std::span<std::byte> room = op.replies.reserve(op.replies.reply_bytes_max());
  for_each_item(op, [&](Bytes key, Bytes, const KvTable::Probe& probe) {
    const KvEntry* entry = op.table.find(probe, key);
    if (entry != nullptr && entry->is_collection()) entry = nullptr;
    const KvValue value = op.table.value_of(entry);
    const u32le bytes = entry == nullptr ? ReadManyReply::kAbsent : value.size();
    fits = used + sizeof(bytes) + value.size() <= room.size();
    if (!fits) return false;
    std::memcpy(room.data() + used, &bytes, sizeof(bytes));
    used += sizeof(bytes);
    value.copy(0, room.subspan(used, value.size()));
    used += value.size();
    return true;
  });
  if (!fits) return op.done(CommandStatus::kTooLarge);
  op.done(CommandStatus::kOk, used);
}

void put_many(const Operation& op) {
  if (op.has(kNotExists)) {
    bool any = false;
    for_each_item(op, [&](Bytes key, Bytes, const KvTable::Probe& probe) {
      any = op.table.find(probe, key) != nullptr;
      return !any;
    });
    if (any) return op.done(CommandStatus::kRefused);
  }
  // As if all were new: a command is executed whole or not at all.
  if (!may_grow_to(op.owner, op.owner.counted_weight() + growth_of(op.command),
                   op.owner.weight_max)) {
    ++op.owner.refusals;
    return op.done(CommandStatus::kNoSpace);
  }
  for_each_item(op, [&](Bytes key, Bytes value, const KvTable::Probe& probe) {
    CHECK(op.table.store(op.owner, probe, key, value));
    return true;
  });
  op.done(CommandStatus::kOk);
}

void remove_many(const Operation& op) {
  std::uint64_t found = 0;
  for_each_item(op, [&](Bytes key, Bytes, const KvTable::Probe& probe) {
    found += op.table.remove(op.owner, probe, key) ? 1 : 0;
    return true;
  });
  answer_integer(op.replies, found);
}

void move_or_copy(const Operation& op) {
  const auto [from, to] = source_and_target(op.command);
  const auto locate = [&op](Bytes key) { return op.table.locate(op.table.place_hash(key)); };
  const KvEntry* const entry = op.table.find(locate(from), from);
  if (entry == nullptr) return op.done(CommandStatus::kNotFound);
  if (entry->is_collection()) return op.done(CommandStatus::kWrongType);
  const bool taken = op.table.find(locate(to), to) != nullptr;
  if (taken && op.has(kNotExists)) return op.done(CommandStatus::kRefused);
  if (std::ranges::equal(from, to)) return op.done(CommandStatus::kOk);
  const std::span<std::byte> value = op.context.scratch(entry->value_bytes());
  op.table.value_of(entry).copy(0, value);
  const Expiry expiry = entry->expiry();
  const bool moves = op.command.op == KvOp::kMove;
  const std::uint64_t from_hash = op.table.place_hash(from);
  const std::uint32_t exact_count = op.table.watches().counts(from_hash).exact;
  if (moves) op.table.remove(op.owner, locate(from), from);
  if (op.table.store(op.owner, locate(to), to, value, expiry)) return op.done(CommandStatus::kOk);
  op.owner.weight_max = KvTable::kNoLimit;  // the state may have been over the limit before
  if (moves) {
    CHECK(op.table.store(op.owner, locate(from), from, value, expiry));
    // The shared count stays raised, because results in the logs of earlier releases depend on it.
    op.table.watches().set_counts(from_hash,
                                  {op.table.watches().counts(from_hash).shared, exact_count});
  }
  op.done(CommandStatus::kNoSpace);
}

void read_versions(const Operation& op) {
  const std::span<std::byte> room = op.replies.reserve(op.replies.reply_bytes_max());
  // The size is checked first, because a command that is too large must register no key.
  const std::size_t item_head_bytes = op.command.wide_items ? sizeof(KvWideItem) : sizeof(KvItem);
  const std::size_t added_bytes = sizeof(KvWideItem) - item_head_bytes + sizeof(KvVersion);
  if (op.command.items.size() + op.command.item_count * added_bytes > room.size()) {
    return op.done(CommandStatus::kTooLarge);
  }
  std::size_t used = 0;
  for_each_item(op, [&](Bytes key, Bytes, const KvTable::Probe& probe) {
    const bool is_exact = op.command.op == KvOp::kWatchKeys;
    if (is_exact) op.table.watches().watch(probe.hash);
    const KvVersion version = version_of_key(op, key, probe, is_exact);
    KvWideItem head{};
    head.key_bytes = static_cast<std::uint16_t>(key.size());
    head.value_bytes = sizeof(version);
    std::memcpy(&room[used], &head, sizeof(head));
    std::memcpy(&room[used + sizeof(head)], key.data(), key.size());
    std::memcpy(&room[used + sizeof(head) + key.size()], &version, sizeof(version));
    used += sizeof(head) + key.size() + sizeof(version);
    return true;
  });
  op.done(CommandStatus::kOk, static_cast<std::uint32_t>(used));
}

void check_versions(const Operation& op) {
  if (op.has(kByValue)) return check_values(op);
  bool same = true;
  for_each_item(op, [&](Bytes key, Bytes value, const KvTable::Probe& probe) {
    const auto then = decode_as<KvVersion>(value);
    const KvVersion now = version_of_key(op, key, probe, (then.since & kExactVersion) != 0);
    same = now.since != 0 && now.since == then.since && now.changes == then.changes;
    return same;
  });
  op.done(same ? CommandStatus::kOk : CommandStatus::kRefused);
}

/// Each part has answered for its own keys, as far as these are in `held`, in the command's order.
void merge_reads(const Merge& merge) {
  const auto& [table, held, command, parts, replies] = merge;
  const std::span<std::byte> room = replies.reserve(replies.reply_bytes_max());
  std::array<std::size_t, 256> taken{};  // by part
  CHECK(parts.size() <= taken.size());
  std::size_t used = 0;
  Bytes key;
  Bytes value;
  for (ItemReader items(command); items.next(key, value);) {
    const std::uint32_t key_class = class_of(table.place_hash(key));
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

}  // namespace annulus::statemachine::kv::native
