#include "services/native/use_recorder.h"

#include <algorithm>
#include <utility>

#include "services/kv/eviction/victims.h"
#include "services/redis/call.h"
#include "services/redis/routing.h"

namespace annulus::statemachine::kv {
namespace {

/// This bounds the queues of a replica that no proxy surveys.
constexpr std::size_t kUnsharedPerClassMax = 1'024;
/// Redis's default lfu-log-factor.
constexpr std::uint32_t kFrequencyLogFactor = 10;

bool counts_as_use(KvOp op, bool has_mark) {
  switch (op) {
    case KvOp::kExist:
      return has_mark;
    case KvOp::kExpiry:
    case KvOp::kReadClock:
    case KvOp::kVersions:
    case KvOp::kWatchKeys:
    case KvOp::kUnchanged:
      return false;
    default:
      return !has_mark;
  }
}

/// A script uses only the keys that its commands name. TYPE, TTL, OBJECT and the like use none.
bool counts_as_use(const redis::CommandInfo& command) {
  if (command.group == "scripting" || command.group == "server") return false;
  return command.has(redis::kWrites) || command.group != "generic" || command.name == "touch" ||
         command.name == "sort_ro";
}

}  // namespace

[[gnu::noinline]] void UseRecorder::report_fill() {
  const std::int64_t weight = owner_.counted_weight();
  const std::int64_t growth = weight - std::exchange(owner_.reported_weight, weight);
  reported_limit_ = table_.limit();
  read_clock();
  table_.index().uses().report_growth(growth, reported_limit_,
                                      static_cast<UseTime>(machine_ms_ / kUseTimeMs));
}

void UseRecorder::note(Bytes key, std::uint64_t hash, bool is_read, bool is_new) {
  KvTable::Probe probe = table_.locate(hash);
  const KvSegment::Slot slot = table_.index().find_slot(probe, key);
  if (!slot || space_of(as_text(key)) == kInternalSpace) return;
  const std::uint32_t key_class = class_of(hash);
  UseRecords& records = table_.index().uses();
  const EvictionRule rule = table_.clocks()[key_class].eviction;
  Use& use = records.at(*probe.segment, slot);
  const Use before = std::exchange(use, {.time = now(key_class), .tag = tag_of(hash)});
  bool is_news = is_new || before.tag != use.tag;
  if (!is_news) {
    use.frequency = before.frequency_at(use.time);
    const auto above =
        static_cast<std::uint32_t>(std::max(use.frequency - Use::kFirstFrequency, 0));
    is_news = (is_lfu(rule.policy()) || !rule.evicts()) && use.frequency != UINT8_MAX &&
              random() % (above * kFrequencyLogFactor + 1) == 0;
    if (is_news) ++use.frequency;
  }
  if (!is_read) return;
  if (!rule.evicts()) {
    use.is_unshared = true;  // No proxy surveys this store, so the read waits for an exchange.
    return;
  }
  // The tag shifts the periods, so that they do not end for all keys at once.
  is_news |= ((before.time + use.tag) ^ (use.time + use.tag)) >> records.sharing_period_bits() != 0;
  if (!is_news && !before.is_unshared) return;
  std::vector<SharedUse>& queue = records.of_class(key_class).unshared;
  use.is_unshared = queue.size() == kUnsharedPerClassMax;
  if (!use.is_unshared) queue.push_back(SharedUse::of(hash, use.frequency));
}

void UseRecorder::note_native(const KvCommand& command, std::uint64_t hash,
                              const KeyClasses& classes) {
  if (!counts_as_use(command.op, has_use_mark(command_->body))) return;
  const bool is_read = read_only(command.op);
  if (!command.key.empty()) return note(command.key, hash, is_read, owner_.keys > keys_before_);
  Bytes key;
  Bytes value;
  for (ItemReader items(command); items.next(key, value);) {
    hash = table_.place_hash(key);
    if (classes.has(class_of(hash))) note(key, hash, is_read, false);
  }
}

void UseRecorder::note_redis(redis::Call& call, const redis::CommandInfo& outer) {
  const redis::CommandInfo& command = call.command();
  const bool is_new = std::exchange(keys_before_, owner_.keys) < owner_.keys &&
                      command.keys.last == 1 && command.find_keys == nullptr;
  const auto& head = *reinterpret_cast<const redis::BodyHead*>(command_->body.data());
  if (!counts_as_use(command) || (head.is_no_use() && command.name != "touch")) return;
  redis::for_each_key(command, call.arguments(), [&](const redis::Key& key) {
    const StoredKey stored(redis::space_for(key, call.keys().database()), key.name);
    const std::uint64_t hash = table_.place_hash(stored.bytes());
    if (!call.keys().classes().test(class_of(hash))) return;
    note(stored.bytes(), hash, !outer.has(redis::kWrites), is_new);
  });
}

void UseRecorder::note_shared(std::span<const SharedUse> uses, const KeyClasses& classes) {
  UseRecords& records = table_.index().uses();
  for_each_prefetched(table_, uses, &SharedUse::bits, classes, [&](const SharedUse& shared) {
    const UseTime time = now(class_of(shared.bits));
    for_each_match(table_, shared.bits, [&](KvSegment& segment, const KvSegment::Slot& slot) {
      const std::uint8_t own = records.get(segment, slot).frequency_at(time);
      records.at(segment, slot) = {time, tag_of(shared.bits), std::max(own, shared.frequency())};
    });
  });
}

std::optional<Use> UseRecorder::inspect(Bytes key) {
  if (!is_recording() || !table_.index().uses().has(UseRecords::kHasPolicy) ||
      command_->header == nullptr || (command_->header->flags & kReadOnly) == 0) {
    return std::nullopt;
  }
  KvTable::Probe probe = table_.locate(table_.place_hash(key));
  const KvSegment::Slot slot = table_.index().find_slot(probe, key);
  CHECK(slot);
  return table_.index().uses().get(*probe.segment, slot);
}

}  // namespace annulus::statemachine::kv
