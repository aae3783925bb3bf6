#include "services/entity/entity_store.h"

#include <algorithm>
#include <cstdlib>
#include <cstring>

#include "consensus/clock/majority_time.h"
#include "services/kv/kv_key_space.h"
#include "statemachine/batch/timer_flags.h"

namespace annulus::statemachine::entity {
namespace {

using ClassTag = std::array<char, 5>;

/// Returns for each key class the first tag of three letters that selects it.
std::array<ClassTag, kv::kKeyClasses> find_class_tags() {
  std::array<ClassTag, kv::kKeyClasses> tags{};
  const auto letter = [](std::uint32_t number) { return static_cast<char>('a' + number % 26); };
  for (std::uint32_t i = 0, found = 0; found < tags.size(); ++i) {
    CHECK(i < 26 * 26 * 26);
    const ClassTag tag{'{', letter(i / 26 / 26), letter(i / 26), letter(i), '}'};
    ClassTag& place = tags[kv::class_of(kv::hash_with_class_of_tag(kv::object_bytes(tag)))];
    if (place != ClassTag{}) continue;
    place = tag;
    ++found;
  }
  return tags;
}

}  // namespace

void EntityStore::make_key(Key& key, const EntityName& entity, Part part,
                           std::string_view map_name) const {
  static const std::array<ClassTag, kv::kKeyClasses> kTags = find_class_tags();
  CHECK(entity.text.size() <= UINT8_MAX && map_name.size() <= UINT8_MAX);
  std::memcpy(key.memory.data(), &kTags[entity.key_class], sizeof(ClassTag));
  std::byte* end = &key.memory[sizeof(ClassTag)];
  *end++ = static_cast<std::byte>(part);
  *end++ = static_cast<std::byte>(entity.text.size());
  end = std::ranges::copy(kv::as_bytes(entity.text), end).out;
  end = std::ranges::copy(kv::as_bytes(map_name), end).out;
  key.size = static_cast<std::size_t>(end - key.memory.data());
  // The class is known, so the tag need not be found and hashed.
  key.hash = std::uint64_t{entity.key_class} << 56U | kv::KvTable::hash_of(key.bytes()) << 8U >> 8U;
  DCHECK(key.hash == table_.place_hash(key.bytes()));
}

bool EntityStore::tick(std::uint32_t key_class, std::uint64_t time_ms, std::uint8_t flags) {
  // Ordinary ticks are closer together than this.
  constexpr std::uint64_t kProvisionalStepMsMax = 200;
  const kv::KvClassClock& clock = table_.clocks()[key_class];
  const auto set_offset = [&](std::int64_t offset, bool is_provisional) {
    if (offset == clock.offset && is_provisional == clock.is_provisional) return false;
    table_.clocks().set_offset(offset, is_provisional, {key_class, key_class});
    return true;
  };
  const std::uint64_t before_ms = now_ms(key_class);
  if (flags == kRepairTick) {
    // The drivers remove a smaller error by themselves, and without a step back.
    const auto lead_ms = static_cast<std::int64_t>(before_ms - time_ms);
    const bool is_wrong = before_ms != 0 && std::abs(lead_ms) > consensus::kClockToleranceMs;
    return set_offset(clock.offset + (is_wrong ? lead_ms : 0), true);
  }
  const std::uint64_t step = time_ms - std::min(time_ms, before_ms);
  // If that time has really passed, the mark lets a driver make it up once a majority agrees.
  if (is_unvouched_tick(flags) && before_ms != 0 && step > kUnvouchedStepMsMax) {
    return set_offset(clock.offset, true);
  }
  const std::uint64_t passed = clock.is_provisional ? std::min(step, kProvisionalStepMsMax) : step;
  table_.advance(clock.now + passed, {key_class, key_class});
  const bool marks = (flags & ~kUnvouchedBit) == kProvisionalTick;
  return set_offset(clock.offset - static_cast<std::int64_t>(step - passed),
                    marks || (clock.is_provisional && flags != kConfirmingTick));
}

/// To a collection, the type only says whether its items are in a sequence or sorted by key.
void EntityStore::open(kv::Collection& collection, const EntityName& entity, Part part,
                       std::string_view map_name) {
  make_key(key_, entity, part, map_name);
  collection.open(table_, owner_, kv::as_text(key_.bytes()), key_.hash,
                  part == Part::kEvents ? kv::KvType::kList : kv::KvType::kSortedSet,
                  table_.find(table_.locate(key_.hash), key_.bytes()));
}

void EntityStore::for_each_map(
    std::uint32_t key_class,
    const std::function<void(const EntityName&, std::string_view)>& visit) const {
  for (const kv::Place place : table_.directory().places(key_class)) {
    table_.index().at(place).for_each_live([&](const kv::KvEntry& entry) {
      const std::string_view key = kv::as_text(entry.key_span()).substr(sizeof(ClassTag));
      if (static_cast<Part>(key[0]) != Part::kMap) return;
      const std::size_t name_bytes = static_cast<std::uint8_t>(key[1]);
      visit({key.substr(2, name_bytes), key_class}, key.substr(2 + name_bytes));
    });
  }
}

}  // namespace annulus::statemachine::entity
