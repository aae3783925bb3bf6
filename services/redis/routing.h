// Where a Redis command belongs, from its body alone: the Redis side of OwnedService's pure calls.
#pragma once

#include <cstdint>
#include <vector>

#include "services/kv/kv_key_space.h"
#include "services/kv/table/kv_table.h"
#include "services/redis/body.h"
#include "statemachine/owned_service.h"

namespace annulus::statemachine::kv::redis {

inline std::uint8_t space_for(const Key& key, std::uint8_t database) {
  return key.space == Key::kSelectedDatabase ? database : key.space;
}

std::uint64_t hash_of_marked_key(const KvTable& table, std::uint8_t space, std::string_view name);

inline std::uint64_t hash_of_key(const KvTable& table, std::uint8_t space, std::string_view name) {
  if (!needs_mark(space, name)) [[likely]] {
    return table.place_hash(as_bytes(name));
  }
  return hash_of_marked_key(table, space, name);
}

/// Calls `visit(hash)` for each key that a valid command names.
template <typename Visit>
void for_each_key_hash(const KvTable& table, const ParsedBody& parsed, const Visit& visit) {
  for_each_key(parsed.command(), parsed.arguments(), [&](const Key& key) {
    visit(hash_of_key(table, space_for(key, parsed.head().database), key.name));
  });
}

/// A command without keys belongs to class 0, as does a malformed one.
Route route_of(const KvTable& table, Bytes body);
void add_footprint(const KvTable& table, Bytes body, Footprint& footprint);
bool list_classes(const KvTable& table, Bytes body, std::vector<std::uint32_t>& classes);
std::optional<RouteGuess> guess_route(const KvTable& table, Bytes body,
                                      std::vector<std::uint32_t>& classes);
KeyClasses needed_classes(const KvTable& table, Bytes body);
bool spreads(Bytes body);
/// Answers a command with kAllPartitions from the answers of all partitions, which are kOk.
void merge(Bytes body, std::span<const PartAnswer> parts, Replies& replies);

}  // namespace annulus::statemachine::kv::redis
