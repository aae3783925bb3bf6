// The encoding in which keys travel through the log to another group of replicas, when tag rules
// change. It depends only on a key's content, so all replicas of a group produce the same bytes.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "services/kv/table/kv_table.h"

namespace annulus::statemachine::kv {

/// It refers to the encoded bytes.
struct CarriedKey {
  Bytes key;
  KvType type{};
  Expiry expiry = kNoExpiry;
  std::string_view content;  // a string's value, or a collection's encoded items
  KvWatch watch{};           // Its stamp is 0 unless the key is watched.
};

/// Appends the entry that lies at `hash`, even if it has expired.
void encode_carried_key(KvTable& table, std::uint64_t hash, const KvEntry& entry,
                        std::string& encoded);
/// Returns nothing if the bytes are damaged or truncated.
std::optional<std::vector<CarriedKey>> decode_carried_keys(std::string_view encoded);
/// Stores a key that has no entry, whatever the memory limit is. The caller registers its watch.
void store_carried_key(KvTable& table, KvTable::Owner& owner, std::uint64_t hash,
                       const CarriedKey& carried);

}  // namespace annulus::statemachine::kv
