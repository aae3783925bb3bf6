// The key under which a hash, a set or a sorted set keeps an element.
#pragma once

#include <bit>

#include "dataplane/hash.h"
#include "services/kv/collections/item_key.h"
#include "services/kv/kv_key_space.h"

namespace annulus::statemachine::kv {

constexpr std::size_t kElementHashBytes = 4;

inline std::uint32_t element_hash(std::string_view element) {
  return static_cast<std::uint32_t>(dataplane::hash_bytes(as_bytes(element)));
}
/// Writes a hash with its high byte first, and returns its end.
inline char* write_element_hash(char* to, std::uint32_t hash) {
  const u32le swapped = std::byteswap(hash);
  std::memcpy(to, &swapped, kElementHashBytes);
  return to + kElementHashBytes;
}

/// The key of an element's item: the element's hash with its high byte first, and the element. One
/// object serves for several elements in turn.
class ElementKey {
 public:
  /// The result is valid until the next call.
  std::string_view of(std::string_view element) {
    return key_.finish(write_element_hash(key_.head(), element_hash(element)), element);
  }

 private:
  ItemKey key_;
};

inline std::string_view element_in(std::string_view key, std::size_t prefix_bytes = 0) {
  return key.substr(prefix_bytes + kElementHashBytes);
}

}  // namespace annulus::statemachine::kv
