// Commands about keys rather than values: which there are, under which name, and whether one has
// changed.
#include <algorithm>
#include <cstring>
#include <optional>
#include <utility>

#include "statemachine/services/kv/kv_answers.h"
#include "statemachine/services/kv/kv_executor_items.h"
#include "statemachine/services/kv/kv_glob.h"
#include "statemachine/services/kv/redis/databases.h"
#include "statemachine/services/kv/table/kv_scan.h"
#include "statemachine/services/kv/work_meter.h"

namespace annulus::statemachine::kv {

namespace {

/// A pattern that few keys match does not let one command look at all of them.
constexpr std::uint64_t kLookedAtMax = 4'096;

/// Listing reads whole segments and skips expired entries. Both depend on the replica's segments,
/// so this counts a bound for each class instead.
void count_listing(const KvTable& table, std::uint32_t key_class, std::uint64_t most) {
  constexpr std::uint64_t kSegmentEntriesMax = kSegmentBytes / kEntryBytesMin;
  const KeyClasses one{key_class, key_class};
  const std::uint64_t entries = std::min(table.directory().count(one), kSegmentEntriesMax);
  if (entries == 0) return;
  count_work(kSegmentWalkWork + 28 * entries + 8 * table.directory().count_expiring(one));
  count_sorting(std::min(entries, most));
}

/// Writes a KeysReply.
class KeysWriter {
 public:
  explicit KeysWriter(std::span<std::byte> room) : room_(room) {}
  bool add(Bytes key) {
    const u16le bytes = static_cast<std::uint16_t>(key.size());
    if (used_ + sizeof(bytes) + key.size() > room_.size()) return false;
    std::memcpy(&room_[used_], &bytes, sizeof(bytes));
    std::memcpy(room_.data() + used_ + sizeof(bytes), key.data(), key.size());
    used_ += sizeof(bytes) + key.size();
    return true;
  }
  std::size_t used() const { return used_; }
  void cut(std::size_t used) { used_ = used; }
  bool empty() const { return used_ == sizeof(u64le); }
  std::uint32_t finish(std::uint64_t next) {
    const u64le wire = next;
    std::memcpy(room_.data(), &wire, sizeof(wire));
    return static_cast<std::uint32_t>(used_);
  }

 private:
  std::span<std::byte> room_;
  std::size_t used_ = sizeof(u64le);
};

/// Which entries a scan returns, and under which name.
struct ScanFilter {
  SpaceMask spaces;
  std::uint8_t type;
  std::string_view pattern;

  std::optional<std::string_view> name_if_wanted(const KvEntry& entry) const {
    std::string_view name = as_text(entry.key_span());
    if ((spaces & mask_of_space(space_of(name))) == 0) return std::nullopt;
    if (type != KvScope::kEvery && entry.type() != KvType{type}) return std::nullopt;
    if (spaces != kAllSpaces) name = name_of(name);
    if (!pattern.empty() && !matches_glob(pattern, name)) return std::nullopt;
    return name;
  }
  bool wants_all_of(SpaceMask used) const {
    return pattern.empty() && type == KvScope::kEvery && (used & ~spaces) == 0;
  }
};

}  // namespace

/// kCount, kClear, kScan.
void KvExecutor::run_in_scope(const KvCommand& command, Replies& replies) {
  if (!command.expected.empty() && replies.feature_level() < redis::kRedisLevel) {
    return replies.done(CommandStatus::kMalformed);
  }
  const std::uint8_t database = scope_of(command).database;
  static_assert(redis::kClearsEveryDatabase == kUsesHeadroom);
  const bool is_every =
      database == KvScope::kEvery ||
      (command.op == KvOp::kClear && command.expected.empty() && command.uses_headroom);
  const SpaceMask spaces =
      spaces_at_level(replies, is_every ? kAllDatabases : mask_of_space(database));
  if (command.op == KvOp::kScan) return scan(command, spaces, replies);
  if (command.op == KvOp::kClear) {
    table_.clear(owner_, clock_classes(), kAllSpaces & ~spaces);
    return replies.done(CommandStatus::kOk);
  }
  is_every ? count_databases(replies)
           : answer_integer(replies, table_.directory().count(classes_, spaces));
}

void KvExecutor::count_databases(Replies& replies) {
  KvDatabaseCounts counts{};
  if (replies.reply_bytes_max() < sizeof(counts)) return replies.done(CommandStatus::kTooLarge);
  for (std::uint8_t database = 0; database < kDatabases; ++database) {
    counts.keys[database] = table_.directory().count(classes_, mask_of_space(database));
    counts.expiring[database] =
        table_.directory().count_expiring(classes_, mask_of_space(database));
  }
  answer_with(replies, counts);
}

/// Where keys are divided among replicas, one that comes to the end of those here goes on at the
/// next ones. It stops before an entry, and never at the end of a segment, because replicas that
/// have rolled writes back may have other segments and must still give the same answer.
void KvExecutor::scan(const KvCommand& command, SpaceMask spaces, Replies& replies) {
  if (!of_all_keys(command) && held_.last < class_of_scan(command)) {
    return replies.done(CommandStatus::kOtherPartition);
  }
  const std::uint64_t start = std::uint64_t{held_.first} << 32;
  const std::uint64_t end = (std::uint64_t{std::min(held_.last, kKeyClasses - 1)} + 1) << 32;
  const bool all = command.last == kAllKeys;
  const std::uint64_t wanted = command.last < 1 ? 1 : static_cast<std::uint64_t>(command.last);
  const ScanFilter filter{spaces, scope_of(command).type, as_text(command.value)};
  KeysWriter keys(replies.reserve(replies.reply_bytes_max()));
  bool around = (command.flags & kAround) != 0;
  // A random key must be found among any number of keys of other databases.
  const bool must_find_one = around && filter.pattern.empty();
  std::uint64_t looked_at = 0;
  std::uint64_t returned = 0;
  auto at = std::max(static_cast<std::uint64_t>(command.first), start);
  if (around && at >= end) at = start;
  std::uint32_t key_class = kKeyClasses;
  SpaceMask used = 0;
  std::uint64_t most = 0;
  while (at < end) {
    if (std::exchange(key_class, static_cast<std::uint32_t>(at >> 32)) != at >> 32) {
      used = table_.directory().used_spaces(key_class);
      most = filter.wants_all_of(used) ? std::min(wanted, kLookedAtMax) : kLookedAtMax;
      count_listing(table_, key_class, most);
    }
    found_.clear();
    const std::uint64_t next =
        (used & spaces) == 0 ? ((at >> 32) + 1) << 32 : scan_entries(table_, at, most, found_);
    std::size_t begin = keys.used();  // of what lies in the same position, in the reply
    std::optional<std::uint32_t> position;
    std::uint64_t cursor = 0;
    for (const KvEntry* entry : found_) {
      if (std::exchange(position, entry->position) != entry->position) {
        begin = keys.used();
        cursor = (at >> 32 << 32) + entry->position;
        const bool has_seen_enough = looked_at >= kLookedAtMax && (returned != 0 || !must_find_one);
        if (!all && (returned >= wanted || has_seen_enough)) {
          return replies.done(CommandStatus::kOk, keys.finish(cursor));
        }
      }
      ++looked_at;
      ++owner_.item_accesses;
      count_work(300 + entry->key_bytes());
      const std::optional<std::string_view> name = filter.name_if_wanted(*entry);
      if (!name) continue;
      if (keys.add(as_bytes(*name))) {
        ++returned;
        continue;
      }
      keys.cut(begin);
      if (all || keys.empty()) return replies.done(CommandStatus::kTooLarge);
      return replies.done(CommandStatus::kOk, keys.finish(cursor));
    }
    at = next;
    if (at >= end && around && returned == 0) {
      around = false;
      at = start;
    }
  }
  replies.done(CommandStatus::kOk, keys.finish(at < kScanEnd ? at : 0));
}

/// kMove, kCopy.
void KvExecutor::move(const KvCommand& command, Replies& replies) {
  const auto [from, to] = source_and_target(command);
  const auto locate = [this](Bytes key) { return table_.locate(table_.place_hash(key)); };
  const KvEntry* const entry = table_.find(locate(from), from);
  if (entry == nullptr) return replies.done(CommandStatus::kNotFound);
  if (entry->is_collection()) return replies.done(CommandStatus::kWrongType);
  const bool taken = table_.find(locate(to), to) != nullptr;
  if (taken && (command.flags & kNotExists) != 0) return replies.done(CommandStatus::kRefused);
  if (std::ranges::equal(from, to)) return replies.done(CommandStatus::kOk);
  const std::span<std::byte> value = scratch(entry->value_bytes());
  table_.value_of(entry).copy(0, value);
  const Expiry expiry = entry->expiry();
  const bool moves = command.op == KvOp::kMove;
  const std::uint64_t from_hash = table_.place_hash(from);
  const std::uint32_t exact_count = table_.watches().counts(from_hash).exact;
  if (moves) table_.remove(owner_, locate(from), from);
  if (store(locate(to), to, value, expiry)) return replies.done(CommandStatus::kOk);
  owner_.weight_max = KvTable::kNoLimit;  // the state may have been over the limit before
  if (moves) {
    CHECK(store(locate(from), from, value, expiry));
    // The shared count stays raised, because results in the logs of earlier releases depend on it.
    table_.watches().set_counts(from_hash,
                                {table_.watches().counts(from_hash).shared, exact_count});
  }
  replies.done(CommandStatus::kNoSpace);
}

/// kVersions, kWatchKeys.
void KvExecutor::versions(const KvCommand& command, Replies& replies) {
  const std::span<std::byte> room = replies.reserve(replies.reply_bytes_max());
  // The size is checked first, because a command that is too large must register no key.
  const std::size_t item_head_bytes = command.wide_items ? sizeof(KvWideItem) : sizeof(KvItem);
  const std::size_t added_bytes = sizeof(KvWideItem) - item_head_bytes + sizeof(KvVersion);
  if (command.items.size() + command.item_count * added_bytes > room.size()) {
    return replies.done(CommandStatus::kTooLarge);
  }
  std::size_t used = 0;
  for_each_item(command, [&](Bytes key, Bytes, const KvTable::Probe& probe) {
    const bool is_exact = command.op == KvOp::kWatchKeys;
    if (is_exact) table_.watches().watch(probe.hash);
    const KvVersion version =
        table_.watches().version(probe.hash, is_exact, table_.find(probe, key) != nullptr);
    KvWideItem head{};
    head.key_bytes = static_cast<std::uint16_t>(key.size());
    head.value_bytes = sizeof(version);
    std::memcpy(&room[used], &head, sizeof(head));
    std::memcpy(&room[used + sizeof(head)], key.data(), key.size());
    std::memcpy(&room[used + sizeof(head) + key.size()], &version, sizeof(version));
    used += sizeof(head) + key.size() + sizeof(version);
    return true;
  });
  replies.done(CommandStatus::kOk, static_cast<std::uint32_t>(used));
}

void KvExecutor::unchanged(const KvCommand& command, Replies& replies) {
  bool same = true;
  for_each_item(command, [&](Bytes key, Bytes value, const KvTable::Probe& probe) {
    const auto then = decode_as<KvVersion>(value);
    const KvVersion now = table_.watches().version(probe.hash, (then.since & kExactVersion) != 0,
                                                   table_.find(probe, key) != nullptr);
    same = now.since != 0 && now.since == then.since && now.changes == then.changes;
    return same;
  });
  replies.done(same ? CommandStatus::kOk : CommandStatus::kRefused);
}

}  // namespace annulus::statemachine::kv
