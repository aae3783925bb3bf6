// The native operations on all keys of a database.
#include <algorithm>
#include <cstring>
#include <optional>
#include <utility>
#include <vector>

#include "services/kv/kv_glob.h"
#include "services/kv/table/kv_scan.h"
#include "services/kv/work_meter.h"
#include "services/native/families.h"
#include "services/redis/databases.h"

namespace annulus::statemachine::kv::native {
namespace {

/// A pattern that few keys match does not let one command look at all of them.
constexpr std::uint64_t kLookedAtMax = 4'096;
static_assert(kScanEnd == std::uint64_t{1} << ScanCursor::kPositionBits);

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

/// Moves the cursor of a RANDOMKEY to a class that is drawn by its number of keys. With hash tags
/// most classes may be empty, and nearly every cursor would find the first key of a full one.
std::uint64_t weigh_random_cursor(const KvTable& table, SpaceMask spaces, std::uint64_t cursor) {
  const std::uint64_t total = table.directory().count({}, spaces);
  if (total == 0) return cursor;
  std::uint64_t rank = KvTable::hash_of(object_bytes(u64le(cursor))) % total;
  for (std::uint32_t key_class = 0;; ++key_class) {
    const std::uint64_t count = table.directory().count({key_class, key_class}, spaces);
    if (rank < count) return std::uint64_t{key_class} << 32U | static_cast<std::uint32_t>(cursor);
    rank -= count;
  }
}

/// Writes a KeysReply.
class KeysWriter {
 public:
  KeysWriter(std::span<std::byte> room, std::uint64_t version) : room_(room), version_(version) {}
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
  /// `next` is a position, or 0 at the end.
  std::uint32_t finish(std::uint64_t next) {
    const u64le wire = next == 0 ? 0 : ScanCursor{next, version_}.number();
    std::memcpy(room_.data(), &wire, sizeof(wire));
    return static_cast<std::uint32_t>(used_);
  }

 private:
  std::span<std::byte> room_;
  std::uint64_t version_;
  std::size_t used_ = sizeof(u64le);
};

/// Which entries a scan returns, and under which name.
struct ScanFilter {
  SpaceMask spaces;
  std::uint8_t type;
  Glob pattern;
  bool has_pattern;  // The empty pattern matches only the empty key.

  std::optional<std::string_view> name_if_wanted(const KvEntry& entry) {
    std::string_view name = as_text(entry.key_span());
    if ((spaces & mask_of_space(space_of(name))) == 0) return std::nullopt;
    if (type != KvScope::kEvery && entry.type() != KvType{type}) return std::nullopt;
    if (spaces != kAllSpaces) name = name_of(name);
    if (has_pattern && !pattern.matches(name)) return std::nullopt;
    return name;
  }
  bool wants_all_of(SpaceMask used) const {
    return !has_pattern && type == KvScope::kEvery && (used & ~spaces) == 0;
  }
};

ScanFilter scan_filter_of(const Operation& op, SpaceMask spaces) {
  const std::string_view pattern = as_text(op.command.value);
  return {spaces, scope_of(op.command).type, Glob(pattern, op.replies.rules()),
          !pattern.empty() || op.has(kStrictPattern)};
}

/// Answers if it returns false.
bool accepts_scope(const Operation& op) {
  const Rules rules = op.replies.rules();
  if (op.command.value.size() > kPatternBytesMax && rules.bounds_commands()) {
    op.done(CommandStatus::kTooLarge);
    return false;
  }
  if ((op.command.expected.empty() || rules.has_databases()) &&
      (!op.has(kStrictPattern) || rules.compares_values())) {
    return true;
  }
  op.done(CommandStatus::kMalformed);
  return false;
}

SpaceMask spaces_in_scope(const Operation& op) { return op.at_level(spaces_named_by(op.command)); }

/// Returns where a scan continues, and the version of its next cursor. If keys may have moved to
/// earlier classes, it answers with a cursor for the beginning, which another group may hold.
std::optional<ScanCursor> resume_scan(const Operation& op) {
  const auto number = static_cast<std::uint64_t>(op.command.first);
  if (of_all_keys(op.command)) return ScanCursor{number, 0};
  const bool is_versioned = op.replies.rules().versions_cursors();
  const ScanCursor cursor = is_versioned ? ScanCursor::of(number) : ScanCursor{number, 0};
  const std::uint64_t version = is_versioned ? op.table.placement().version() : 0;
  if (op.context.held.last < std::min<std::uint64_t>(cursor.position >> 32, kKeyClasses - 1)) {
    op.done(CommandStatus::kOtherPartition);
    return std::nullopt;
  }
  if (cursor.version == version || cursor.position == 0 || cursor.position >= kScanEnd) {
    return ScanCursor{cursor.position, version};
  }
  answer_with(op.replies, u64le(ScanCursor::kRestart));
  return std::nullopt;
}

}  // namespace

SpaceMask spaces_named_by(const KvCommand& command) {
  const std::uint8_t database = scope_of(command).database;
  // Logs have a FLUSHALL as a kClear with kUsesHeadroom if its proxy knew of only one database.
  const bool is_every =
      database == KvScope::kEvery ||
      (command.op == KvOp::kClear && command.expected.empty() && command.uses_headroom);
  return is_every ? kAllDatabases : mask_of_space(database);
}

void count(const Operation& op) {
  if (!accepts_scope(op)) return;
  const KvDirectory& directory = op.table.directory();
  const KeyClasses& classes = op.context.classes;
  if (scope_of(op.command).database != KvScope::kEvery) {
    return answer_integer(op.replies, directory.count(classes, spaces_in_scope(op)));
  }
  KvDatabaseCounts counts{};
  if (op.replies.reply_bytes_max() < sizeof(counts)) return op.done(CommandStatus::kTooLarge);
  for (std::uint8_t database = 0; database < kDatabases; ++database) {
    counts.keys[database] = directory.count(classes, mask_of_space(database));
    counts.expiring[database] = directory.count_expiring(classes, mask_of_space(database));
  }
  answer_with(op.replies, counts);
}

void count_expiring(const Operation& op) {
  const SpaceMask spaces = op.at_level(mask_of_space(0));
  answer_integer(op.replies, op.table.directory().count_expiring(op.context.classes, spaces));
}

void clear(const Operation& op) {
  if (!accepts_scope(op)) return;
  const SpaceMask kept = kAllSpaces & ~spaces_in_scope(op);
  op.table.clear(op.owner, op.context.part.value_or(KeyClasses{}), kept);
  op.done(CommandStatus::kOk);
}

/// Where keys are divided among replicas, one that comes to the end of those here goes on at the
/// next ones. It stops before an entry, and never at the end of a segment, because replicas that
/// have rolled writes back may have other segments and must still give the same answer.
void scan(const Operation& op) {
  if (!accepts_scope(op)) return;
  const SpaceMask spaces = spaces_in_scope(op);
  const std::optional<ScanCursor> from = resume_scan(op);
  if (!from) return;
  const std::uint64_t start = std::uint64_t{op.context.held.first} << 32;
  const std::uint64_t end = (std::uint64_t{std::min(op.context.held.last, kKeyClasses - 1)} + 1)
                            << 32;
  const bool all = op.command.last == kAllKeys;
  const std::uint64_t wanted =
      op.command.last < 1 ? 1 : static_cast<std::uint64_t>(op.command.last);
  ScanFilter filter = scan_filter_of(op, spaces);
  KeysWriter keys(op.replies.reserve(op.replies.reply_bytes_max()), from->version);
  bool around = op.has(kAround);
  // A random key must be found among any number of keys of other databases.
  const bool must_find_one = around && !filter.has_pattern;
  std::uint64_t looked_at = 0;
  std::uint64_t returned = 0;
  auto at = std::max(from->position, start);
  if (around && at >= end) at = start;
  if (must_find_one && wanted == 1 && op.table.placement().by_tag &&
      !op.table.placement().is_partitioned) {
    CHECK(op.context.classes.has({0, kKeyClasses - 1}));
    at = weigh_random_cursor(op.table, spaces, at);
  }
  std::uint32_t key_class = kKeyClasses;
  SpaceMask used = 0;
  std::uint64_t most = 0;
  std::vector<const KvEntry*> found;
  while (at < end) {
    if (std::exchange(key_class, static_cast<std::uint32_t>(at >> 32)) != at >> 32) {
      used = op.table.directory().used_spaces(key_class);
      most = filter.wants_all_of(used) ? std::min(wanted, kLookedAtMax) : kLookedAtMax;
      count_listing(op.table, key_class, most);
    }
    found.clear();
    const std::uint64_t next =
        (used & spaces) == 0 ? ((at >> 32) + 1) << 32 : scan_entries(op.table, at, most, found);
    std::size_t begin = keys.used();  // of what lies in the same position, in the reply
    std::optional<std::uint32_t> position;
    std::uint64_t cursor = 0;
    for (const KvEntry* entry : found) {
      if (std::exchange(position, entry->position) != entry->position) {
        begin = keys.used();
        cursor = (at >> 32 << 32) + entry->position;
        const bool has_seen_enough = looked_at >= kLookedAtMax && (returned != 0 || !must_find_one);
        if (!all && (returned >= wanted || has_seen_enough)) {
          return op.done(CommandStatus::kOk, keys.finish(cursor));
        }
      }
      ++looked_at;
      ++op.owner.item_accesses;
      count_work(300 + entry->key_bytes());
      const std::optional<std::string_view> name = filter.name_if_wanted(*entry);
      if (!name) continue;
      if (keys.add(as_bytes(*name))) {
        ++returned;
        continue;
      }
      keys.cut(begin);
      if (all || keys.empty()) return op.done(CommandStatus::kTooLarge);
      return op.done(CommandStatus::kOk, keys.finish(cursor));
    }
    at = next;
    if (at >= end && around && returned == 0) {
      around = false;
      at = start;
    }
  }
  op.done(CommandStatus::kOk, keys.finish(at < kScanEnd ? at : 0));
}

void merge_counts(const Merge& merge) {
  std::uint64_t sum = 0;
  KvDatabaseCounts all{};
  for (const PartAnswer& part : merge.parts) {
    sum += static_cast<std::uint64_t>(decode_integer(part.bytes));
    if (part.bytes.size() != sizeof(all)) continue;
    const auto one = decode_as<KvDatabaseCounts>(part.bytes);
    for (std::size_t i = 0; i < kDatabases; ++i) {
      all.keys[i] = all.keys[i] + one.keys[i];
      all.expiring[i] = all.expiring[i] + one.expiring[i];
    }
  }
  const bool is_every = scope_of(merge.command).database == KvScope::kEvery;
  is_every ? answer_with(merge.replies, all) : answer_integer(merge.replies, sum);
}

/// The keys of all parts; or, from some place on, as many as were wanted and what came with them.
void merge_keys(const Merge& merge) {
  const KvCommand& command = merge.command;
  const std::span<const PartAnswer> parts = merge.parts;
  Replies& replies = merge.replies;
  const std::span<std::byte> room = replies.reserve(replies.reply_bytes_max());
  const bool around = (command.flags & kAround) != 0;
  const auto at = std::ranges::find_if(parts, [&command](const PartAnswer& each) {
    return each.classes.has(class_of_scan(command));
  });
  const std::size_t first = around ? static_cast<std::size_t>(at - parts.begin()) : 0;
  std::size_t used = sizeof(u64le);
  std::int64_t returned = 0;
  std::uint64_t next = 0;
  for (std::size_t i = 0; i < parts.size(); ++i) {
    const PartAnswer& part = parts[(first + i) % parts.size()];
    const Bytes keys = part.bytes.subspan(sizeof(u64le));
    if (used + keys.size() > room.size()) {
      if (command.last == kAllKeys) return replies.done(CommandStatus::kTooLarge);
      break;
    }
    if (!keys.empty()) std::memcpy(&room[used], keys.data(), keys.size());
    used += keys.size();
    KeysReply reply(part.bytes);
    for (Bytes key; reply.next(key);) ++returned;
    next = reply.next();
    const std::uint64_t part_end = (std::uint64_t{part.classes.last} + 1) << 32;
    const bool more = !around && next != 0 && ScanCursor::of(next).position != part_end;
    if (command.last != kAllKeys && (more || returned >= std::max<std::int64_t>(command.last, 1)))
      break;
  }
  const u64le wire = around || command.last == kAllKeys ? 0 : next;
  std::memcpy(room.data(), &wire, sizeof(wire));
  replies.done(CommandStatus::kOk, static_cast<std::uint32_t>(used));
}

}  // namespace annulus::statemachine::kv::native
