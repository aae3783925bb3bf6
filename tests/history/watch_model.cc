#include "tests/history/watch_model.h"

#include <span>

#include "dataplane/hash.h"
#include "services/kv/kv_codec.h"
#include "tests/history/body_reader.h"

namespace annulus::history {

/// A registration is stamped with the number of keys that were ever watched in its key class, which
/// is the top byte of the key's hash.
void WatchModel::watch(const std::string& key) {
  const std::uint64_t key_class = dataplane::hash_bytes(std::as_bytes(std::span{key})) >> 56U;
  watches_.try_emplace(key, Watch{++watch_calls_[key_class]});
}

void WatchModel::note_change(const std::string& key) {
  if (const auto watch = watches_.find(key); watch != watches_.end()) ++watch->second.changes;
}

std::string WatchModel::version_of(const std::string& key, bool exists) const {
  const Watch& watch = watches_.at(key);
  std::string version;
  append_number(version, statemachine::kv::kExactVersion | watch.stamp, 8);
  append_number(version, 2 * watch.changes + (exists ? 1 : 0), 8);
  return version;
}

std::uint64_t WatchModel::hash() const {
  std::uint64_t sum = 0;
  for (const auto& [key, watch] : watches_) {
    sum += dataplane::hash_bytes(std::as_bytes(std::span{key}), watch.stamp << 32U | watch.changes);
  }
  for (const auto& [key_class, calls] : watch_calls_)
    sum += calls * 0x9e3779b97f4a7c15ULL << key_class % 32;
  return sum;
}

}  // namespace annulus::history
