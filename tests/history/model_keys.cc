// The model of the commands that relate keys to each other or to their past: moves, copies and
// watches.
#include "dataplane/hash.h"
#include "tests/history/body_reader.h"
#include "tests/history/model.h"

namespace annulus::history {

Outcome Model::move(Bytes body) {
  std::vector<std::string> keys;
  for_items(body, [&](std::string key, const std::string&) { keys.push_back(std::move(key)); });
  const auto source = kv_.find(keys[0]);
  if (source == kv_.end()) return {CommandStatus::kNotFound, ""};
  const bool only_if_absent = (static_cast<int>(body[1]) & statemachine::kv::kNotExists) != 0;
  if (only_if_absent && kv_.contains(keys[1])) return {CommandStatus::kRefused, ""};
  if (keys[0] == keys[1]) return {};
  const std::string value = source->second;
  const std::uint64_t end = end_of(keys[0]);
  const bool moves = static_cast<statemachine::kv::KvOp>(body[0]) == statemachine::kv::KvOp::kMove;
  if (moves) remove(source);
  if (store(keys[1], value, end)) return {};
  if (moves) {
    // The source comes back even if the store was over its limit.
    const std::uint64_t limit = std::exchange(limits_.kv, Limits{}.kv);
    store(keys[0], value, end);
    limits_.kv = limit;
  }
  return {CommandStatus::kNoSpace, ""};
}

/// A registration is stamped with the number of keys that were ever watched in its key class, which
/// is the top byte of the key's hash.
Outcome Model::watch(Bytes body) {
  Outcome outcome;
  for_items(body, [&](const std::string& key, const std::string&) {
    watches_.try_emplace(key, Watch{++watch_calls_[dataplane::hash_bytes(as_bytes(key)) >> 56U]});
    const std::string version = version_of(key);
    append_number(outcome.reply, version.size(), 4);
    append_number(outcome.reply, key.size(), 4);
    outcome.reply += key + version;
  });
  return outcome;
}

Outcome Model::unchanged(Bytes body) const {
  bool is_same = true;
  for_items(body, [&](const std::string& key, const std::string& version) {
    is_same &= watches_.contains(key) && version_of(key) == version;
  });
  return {is_same ? CommandStatus::kOk : CommandStatus::kRefused, ""};
}

std::string Model::version_of(const std::string& key) const {
  const Watch& watch = watches_.at(key);
  std::string version;
  append_number(version, statemachine::kv::kExactVersion | watch.stamp, 8);
  append_number(version, 2 * watch.changes + kv_.count(key), 8);
  return version;
}

void Model::note_change(const std::string& key) {
  if (const auto watch = watches_.find(key); watch != watches_.end()) ++watch->second.changes;
}

}  // namespace annulus::history
