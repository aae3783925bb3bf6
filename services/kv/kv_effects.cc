#include "services/kv/kv_effects.h"

#include <algorithm>
#include <array>
#include <bit>
#include <initializer_list>

#include "services/kv/eviction/victims.h"
#include "services/kv/kv_journal.h"
#include "services/kv/table/earliest_sweep.h"
#include "services/kv/table/kv_sweep.h"
#include "services/replayed/kv_expiry.h"

namespace annulus::statemachine::kv {

namespace {

/// The first byte of an effect. A number is little-endian, without its high zero bytes.
enum class EffectKind : std::uint8_t {
  kTick = 1,                   // the time, as a number
  kTickAndWatch = 2,           // the time, as a number
  kSetOffset = 3,              // the offset, as a number
  kClear = 4,                  // nothing, or the u32 SpaceMask of what is kept
  kPut = 5,                    // u16 length of the key, the key, the value
  kPutTimed = 6,               // u64 expiry time, then what kPut has
  kRemove = 7,                 // the key
  kWatch = 8,                  // the key
  kSetCounts = 9,              // u32 shared count, u32 exact count, the key
  kTickWithoutSweep = 10,      // the time, as a number
  kTickAndSweep = 11,          // at levels 4 to 6: the time, as a number above a byte of KvFlags
  kTickAndSweepEarliest = 12,  // from level 7 on: what kTickAndSweep has
  kSetEviction = 16,           // the bits of the rule, as a number
  kEvict = 17,                 // Victims
  kSetProvisionalOffset = 18,  // the offset, as a number
};
static_assert(EffectKind::kSetCounts == EffectKind{KvJournal::kSetCountsKind});

/// Writes the effects of one command for the classes in a range, and drops all others.
class EffectWriter {
 public:
  EffectWriter(const KvTable& table, const KeyClasses& classes, EffectSink& sink)
      : table_(table), classes_(classes), sink_(sink) {}

  void record(const KvCommand& command, CommandStatus status, Rules rules);

 private:
  bool covers(Bytes key) const { return classes_.has(class_of(table_.place_hash(key))); }
  std::span<std::byte> add(std::uint32_t key_class, EffectKind kind,
                           std::initializer_list<Bytes> fields, std::size_t more_bytes = 0);
  void add_to_all(EffectKind kind, std::int64_t number);
  void record_clear();
  void record_items(const KvCommand& command, EffectKind kind);
  void record_move(const KvCommand& command, CommandStatus status);
  void record_entry(Bytes key);
  void record_victims(std::span<const Victim> victims);

  const KvTable& table_;
  const KeyClasses classes_;
  EffectSink& sink_;
};

/// Returns the `more_bytes` that follow the fields, or nothing if the effect is not wanted.
std::span<std::byte> EffectWriter::add(std::uint32_t key_class, EffectKind kind,
                                       std::initializer_list<Bytes> fields,
                                       std::size_t more_bytes) {
  std::size_t bytes = 1 + more_bytes;
  for (const Bytes field : fields) bytes += field.size();
  const std::span<std::byte> room = sink_.add(key_class, static_cast<std::uint32_t>(bytes));
  if (room.empty()) return {};
  room[0] = static_cast<std::byte>(kind);
  auto end = room.begin() + 1;
  for (const Bytes field : fields) end = std::copy(field.begin(), field.end(), end);
  return room.last(more_bytes);
}

void EffectWriter::add_to_all(EffectKind kind, std::int64_t number) {
  const u64le wire = static_cast<std::uint64_t>(number);
  const Bytes digits = object_bytes(wire).first((std::bit_width(wire.get()) + 7) / 8);
  for (std::uint32_t c = classes_.first; c <= classes_.last; ++c) add(c, kind, {digits});
}

void EffectWriter::record(const KvCommand& command, CommandStatus status, Rules rules) {
  if (command.op == KvOp::kMove || command.op == KvOp::kCopy) return record_move(command, status);
  if (status != CommandStatus::kOk) return;
  switch (command.op) {
    case KvOp::kTime:
      if ((command.flags & kNoSweep) != 0) {
        return add_to_all(EffectKind::kTickWithoutSweep, command.first);
      }
      if (rules.has_outputs()) {
        return add_to_all(rules.sweeps_earliest_first() ? EffectKind::kTickAndSweepEarliest
                                                        : EffectKind::kTickAndSweep,
                          command.first << 8U | command.flags);
      }
      return add_to_all(
          (command.flags & kWatch) != 0 ? EffectKind::kTickAndWatch : EffectKind::kTick,
          command.first);
    case KvOp::kSetOffset:
      return add_to_all((command.flags & kProvisional) != 0 ? EffectKind::kSetProvisionalOffset
                                                            : EffectKind::kSetOffset,
                        command.first);
    case KvOp::kSetEviction:
      return add_to_all(EffectKind::kSetEviction, command.first);
    case KvOp::kEvict:
      return record_victims(wire_items<Victim>(command.value));
    case KvOp::kLogChanges:
      return;
    case KvOp::kClear:
      return record_clear();
    case KvOp::kPutMany:
      return record_items(command, EffectKind::kPut);
    case KvOp::kRemoveMany:
      return record_items(command, EffectKind::kRemove);
    case KvOp::kWatchKeys:
      return record_items(command, EffectKind::kWatch);
    default:
      CHECK((read_only(command.op) || has_key(command.op)) && "a write across classes has effects");
  }
}

/// The command has kept exactly the spaces that still have entries.
void EffectWriter::record_clear() {
  for (std::uint32_t c = classes_.first; c <= classes_.last; ++c) {
    const u32le kept = table_.directory().used_spaces(c);
    add(c, EffectKind::kClear, {kept == 0 ? Bytes{} : object_bytes(kept)});
  }
}

void EffectWriter::record_items(const KvCommand& command, EffectKind kind) {
  Bytes key;
  Bytes value;
  for (ItemReader items(command); items.next(key, value);) {
    const std::uint32_t key_class = class_of(table_.place_hash(key));
    if (!classes_.has(key_class)) continue;
    const u16le key_bytes = static_cast<std::uint16_t>(key.size());
    add(key_class, kind,
        {kind == EffectKind::kPut ? object_bytes(key_bytes) : Bytes{}, key, value});
  }
}

void EffectWriter::record_move(const KvCommand& command, CommandStatus status) {
  const auto [from, to] = source_and_target(command);
  if (std::ranges::equal(from, to)) return;
  if (command.op == KvOp::kMove && covers(from)) {
    const std::uint64_t hash = table_.place_hash(from);
    if (status == CommandStatus::kOk) add(class_of(hash), EffectKind::kRemove, {from});
    if (status == CommandStatus::kNoSpace && table_.clocks()[class_of(hash)].watched_until != 0) {
      // The source was removed and put back, which counts as a change.
      const KvWatches::Counts counts = table_.watches().counts(hash);
      const std::array<u32le, 2> wire = {counts.shared, counts.exact};
      add(class_of(hash), EffectKind::kSetCounts, {object_bytes(wire), from});
    }
  }
  if (status == CommandStatus::kOk && covers(to)) record_entry(to);
}

/// Records that a key was written with what it holds now.
void EffectWriter::record_entry(Bytes key) {
  const std::uint64_t hash = table_.place_hash(key);
  const KvEntry* const entry = table_.find_even_expired(table_.locate(hash), key);
  CHECK(entry != nullptr && "effects are recorded before the next command");
  const KvValue value = table_.value_of(entry);
  const u64le expiry = entry->expiry();
  const u16le key_bytes = static_cast<std::uint16_t>(key.size());
  const bool timed = entry->extended();
  const std::span<std::byte> room =
      add(class_of(hash), timed ? EffectKind::kPutTimed : EffectKind::kPut,
          {timed ? object_bytes(expiry) : Bytes{}, object_bytes(key_bytes), key}, value.size());
  if (!room.empty()) value.copy(0, room);
}

void EffectWriter::record_victims(std::span<const Victim> victims) {
  while (!victims.empty()) {
    const std::uint32_t key_class = class_of(victims[0].locator);
    std::size_t count = 1;
    while (count < victims.size() && class_of(victims[count].locator) == key_class) ++count;
    if (classes_.has(key_class)) {
      add(key_class, EffectKind::kEvict, {std::as_bytes(victims.first(count))});
    }
    victims = victims.subspan(count);
  }
}

/// Checks effects and repeats them on one class. A malformed effect changes nothing.
class EffectApplier {
 public:
  EffectApplier(KvTable& table, KvTable::Owner& owner, std::uint32_t key_class)
      : table_(table), owner_(owner), class_{key_class, key_class} {}

  bool apply(Bytes effect);

 private:
  bool locate(Bytes key, KvTable::Probe& probe) const;
  bool set_clock(EffectKind kind, Bytes digits);
  bool put(EffectKind kind, Bytes fields);

  KvTable& table_;
  KvTable::Owner& owner_;
  const KeyClasses class_;
};

bool EffectApplier::apply(Bytes effect) {
  EffectKind kind{};
  if (!take_front(effect, kind)) return false;
  KvTable::Probe probe;
  switch (kind) {
    case EffectKind::kTick:
    case EffectKind::kTickAndWatch:
    case EffectKind::kTickWithoutSweep:
    case EffectKind::kTickAndSweep:
    case EffectKind::kTickAndSweepEarliest:
    case EffectKind::kSetOffset:
    case EffectKind::kSetProvisionalOffset:
    case EffectKind::kSetEviction:
      return set_clock(kind, effect);
    case EffectKind::kEvict:
      if (effect.size() % sizeof(Victim) != 0) return false;
      remove_victims(table_, owner_, wire_items<Victim>(effect), class_, [](auto...) {});
      return true;
    case EffectKind::kClear: {
      u32le kept = 0;
      take_front(effect, kept);
      if (!effect.empty() || kept > kAllSpaces) return false;
      table_.clear(owner_, class_, kept);
      return true;
    }
    case EffectKind::kPut:
    case EffectKind::kPutTimed:
      return put(kind, effect);
    case EffectKind::kRemove:
      if (!locate(effect, probe)) return false;
      table_.remove(owner_, probe, effect);
      return true;
    case EffectKind::kWatch:
      if (!locate(effect, probe)) return false;
      table_.watches().watch(probe.hash);
      return true;
    case EffectKind::kSetCounts: {
      std::array<u32le, 2> counts{};
      if (!take_front(effect, counts) || !locate(effect, probe)) return false;
      table_.watches().set_counts(probe.hash, {counts[0], counts[1]});
      return true;
    }
  }
  return false;
}

/// Returns false if `key` is not a valid key of the class.
bool EffectApplier::locate(Bytes key, KvTable::Probe& probe) const {
  if (key.empty() || key.size() > kKeyBytesMax) return false;
  const std::uint64_t hash = table_.place_hash(key);
  if (!class_.has(class_of(hash))) return false;
  probe = table_.locate(hash);
  return true;
}

bool EffectApplier::set_clock(EffectKind kind, Bytes digits) {
  u64le wire = 0;
  if (digits.size() > sizeof(wire)) return false;
  std::ranges::copy(digits, reinterpret_cast<std::byte*>(&wire));
  if (kind == EffectKind::kSetEviction) {
    const EvictionRule rule{static_cast<std::uint32_t>(wire)};
    if (rule.bits != wire || !rule.is_valid()) return false;
    table_.clocks().set_eviction(rule, class_);
    return true;
  }
  if (kind == EffectKind::kTickAndSweep || kind == EffectKind::kTickAndSweepEarliest) {
    if ((wire & 0xffU & ~std::uint64_t{kWatch | kSearch}) != 0) return false;
    table_.advance(wire >> 8U, class_, (wire & kWatch) != 0);
    const auto sweep = kind == EffectKind::kTickAndSweep ? sweep_backlog : sweep_earliest;
    sweep(table_, owner_, class_, {.searches = (wire & kSearch) != 0});
    return true;
  }
  const auto number = static_cast<std::int64_t>(wire.get());
  const bool is_provisional = kind == EffectKind::kSetProvisionalOffset;
  const bool is_offset = is_provisional || kind == EffectKind::kSetOffset;
  if (number > kTimeMax || number < (is_offset ? -kTimeMax : 0)) return false;
  if (is_offset) {
    table_.clocks().set_offset(number, is_provisional, class_);
  } else {
    table_.advance(wire, class_, kind == EffectKind::kTickAndWatch);
    if (kind != EffectKind::kTickWithoutSweep) sweep_expired(table_, owner_, class_);
  }
  return true;
}

bool EffectApplier::put(EffectKind kind, Bytes fields) {
  u64le expiry = kNoExpiry;
  if (kind == EffectKind::kPutTimed &&
      (!take_front(fields, expiry) || expiry == kNoExpiry || expiry > kExpiryMax)) {
    return false;
  }
  u16le key_bytes = 0;
  if (!take_front(fields, key_bytes) || fields.size() < key_bytes) return false;
  const Bytes key = fields.first(key_bytes);
  const Bytes value = fields.subspan(key_bytes);
  KvTable::Probe probe;
  if (value.size() > kValueBytesMax || !locate(key, probe)) return false;
  owner_.weight_max = KvTable::kNoLimit;
  return table_.store(owner_, probe, key, value, expiry);
}

}  // namespace

void write_effects(const KvTable& table, const KvCommand& command, CommandStatus status,
                   Rules rules, const KeyClasses& classes, EffectSink& effects) {
  EffectWriter(table, classes, effects).record(command, status, rules);
}

bool only_moves_clock(Bytes effect) {
  EffectKind kind{};
  if (!take_front(effect, kind)) return false;
  if (kind == EffectKind::kTickAndSweep || kind == EffectKind::kTickAndSweepEarliest) {
    return effect.empty() || (effect[0] & std::byte{kWatch}) == std::byte{};
  }
  return kind == EffectKind::kTick || kind == EffectKind::kTickWithoutSweep ||
         kind == EffectKind::kSetOffset || kind == EffectKind::kSetProvisionalOffset;
}

bool replay_effect(KvTable& table, KvTable::Owner& owner, std::uint32_t key_class, Bytes effect) {
  CHECK(key_class < kKeyClasses);
  if (!effect.empty() && effect[0] >= std::byte{KvJournal::kFirstKind}) {
    return KvJournal::apply(table, owner, key_class, effect);
  }
  return EffectApplier(table, owner, key_class).apply(effect);
}

}  // namespace annulus::statemachine::kv
