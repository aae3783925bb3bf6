#include "services/kv/table/carried_keys.h"

#include <cstring>

#include "services/kv/collections/collection.h"

namespace annulus::statemachine::kv {
namespace {

/// The key and its content follow, and then a u64le checksum of all three.
struct CarriedHead {
  u32le content_bytes;
  u16le key_bytes;
  KvType type;
  u64le expiry;
  u64le watch_stamp;
  u32le watch_changes;
};
static_assert(sizeof(CarriedHead) == 27);

/// The item's key and value follow.
struct CarriedItemHead {
  u32le key_bytes;
  u32le value_bytes;
};

/// Returns nothing if no whole item is left.
std::optional<Item> take_carried_item(std::string_view& rest) {
  if (rest.size() < sizeof(CarriedItemHead)) return std::nullopt;
  const auto& head = *reinterpret_cast<const CarriedItemHead*>(rest.data());
  const std::size_t value_at = sizeof head + head.key_bytes;
  if (rest.size() < value_at + head.value_bytes) return std::nullopt;
  const Item item{rest.substr(sizeof head, head.key_bytes),
                  rest.substr(value_at, head.value_bytes)};
  rest.remove_prefix(value_at + head.value_bytes);
  return item;
}

bool is_storable(const CarriedKey& carried) {
  if (carried.key.empty() || carried.key.size() > kKeyBytesMax || carried.type > kLastType ||
      carried.expiry > kExpiryMax || space_of(as_text(carried.key)) == kInternalSpace) {
    return false;
  }
  if (carried.type == KvType::kString) return carried.content.size() <= kValueBytesMax;
  std::string_view rest = carried.content;
  if (!take_carried_item(rest)) return false;
  while (const std::optional<Item> item = take_carried_item(rest)) {
    if (carried.type == KvType::kHash && FieldTimes::is_in(*item)) return false;
  }
  return rest.empty();
}

void encode_carried_items(KvTable& table, std::uint64_t hash, const KvEntry& entry,
                          std::string& encoded) {
  KvTable::Owner reader;
  Collection collection;
  collection.open(table, reader, as_text(entry.key_span()), hash, entry.type(), &entry);
  for (std::uint64_t rank = 0; rank < collection.size(); ++rank) {
    const Item item = collection.at(rank);
    const CarriedItemHead head{static_cast<std::uint32_t>(item.key.size()),
                               static_cast<std::uint32_t>(item.value.size())};
    encoded.append(as_text(object_bytes(head))).append(item.key).append(item.value);
  }
}

}  // namespace

void encode_carried_key(KvTable& table, std::uint64_t hash, const KvEntry& entry,
                        std::string& encoded) {
  const std::size_t head_at = encoded.size();
  encoded.append(sizeof(CarriedHead), '\0').append(as_text(entry.key_span()));
  const std::size_t content_at = encoded.size();
  if (entry.is_collection()) {
    encode_carried_items(table, hash, entry, encoded);
  } else {
    encoded.resize(content_at + entry.value_bytes());
    table.value_of(&entry).copy(0, std::as_writable_bytes(std::span{encoded}).subspan(content_at));
  }
  const KvWatch* const registered = table.watches().find(hash);
  const KvWatch watch = registered != nullptr ? *registered : KvWatch{};
  const CarriedHead head{.content_bytes = static_cast<std::uint32_t>(encoded.size() - content_at),
                         .key_bytes = static_cast<std::uint16_t>(entry.key_bytes()),
                         .type = entry.type(),
                         .expiry = entry.expiry(),
                         .watch_stamp = watch.stamp,
                         .watch_changes = watch.changes};
  std::memcpy(&encoded[head_at], &head, sizeof head);
  const u64le checksum = dataplane::hash_bytes(as_bytes(encoded).subspan(head_at));
  encoded.append(as_text(object_bytes(checksum)));
}

std::optional<std::vector<CarriedKey>> decode_carried_keys(std::string_view encoded) {
  std::vector<CarriedKey> keys;
  while (!encoded.empty()) {
    if (encoded.size() < sizeof(CarriedHead)) return std::nullopt;
    const auto& head = *reinterpret_cast<const CarriedHead*>(encoded.data());
    const std::size_t content_at = sizeof head + head.key_bytes;
    const std::size_t end = content_at + head.content_bytes;
    if (encoded.size() < end + sizeof(u64le) ||
        *reinterpret_cast<const u64le*>(&encoded[end]) !=
            dataplane::hash_bytes(as_bytes(encoded).first(end))) {
      return std::nullopt;
    }
    CarriedKey carried{as_bytes(encoded.substr(sizeof head, head.key_bytes)), head.type,
                       head.expiry, encoded.substr(content_at, head.content_bytes)};
    carried.watch.stamp = head.watch_stamp;
    carried.watch.changes = head.watch_changes;
    if (!is_storable(carried)) return std::nullopt;
    keys.push_back(carried);
    encoded.remove_prefix(end + sizeof(u64le));
  }
  return keys;
}

void store_carried_key(KvTable& table, KvTable::Owner& owner, std::uint64_t hash,
                       const CarriedKey& carried) {
  std::string_view content = carried.content;
  if (carried.type == KvType::kString) {
    CHECK(table.store(owner, table.locate(hash), carried.key, as_bytes(content), carried.expiry));
    return;
  }
  Collection collection;
  collection.open(table, owner, as_text(carried.key), hash, carried.type, nullptr);
  while (const std::optional<Item> item = take_carried_item(content)) {
    collection.insert(collection.size(), *item);
  }
  collection.set_expiry(carried.expiry);
  collection.commit();
}

}  // namespace annulus::statemachine::kv
