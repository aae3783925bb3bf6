// A native write across key classes is stored as the calls that it made on the table, so that
// repeating them also repeats the counts of changes and the sweeps. KvStore writes and replays
// them.
#pragma once

#include <cstring>

#include "services/kv/kv_command.h"
#include "services/kv/table/kv_table.h"
#include "statemachine/class_storage.h"

namespace annulus::statemachine::kv {

/// Describes what a command has just done to `classes`. It may also be a write within one class
/// that ended with kNoSpace. A kMove is the only such write with an effect: it raises a shared
/// count.
void write_effects(const KvTable& table, const KvCommand& command, CommandStatus status,
                   Rules rules, const KeyClasses& classes, EffectSink& effects);
/// Repeats one of those effects, or a record of a KvJournal. Returns false if it is malformed.
bool replay_effect(KvTable& table, KvTable::Owner& owner, std::uint32_t key_class, Bytes effect);
/// Whether the effect only sets the clock and removes what has expired.
bool only_moves_clock(Bytes effect);

/// Moves the front of `bytes` into `value`. Returns false if there are too few.
template <typename Value>
bool take_front(Bytes& bytes, Value& value) {
  if (bytes.size() < sizeof(value)) return false;
  std::memcpy(static_cast<void*>(&value), bytes.data(), sizeof(value));
  bytes = bytes.subspan(sizeof(value));
  return true;
}

}  // namespace annulus::statemachine::kv
