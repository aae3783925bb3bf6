// How the table holds several key spaces: the 16 databases of Redis, and one for the service's own
// records. A key of database 0 is stored as it is. Every other key, and the empty key, is stored
// behind a mark that names its space.
#pragma once

#include <array>
#include <cstdint>
#include <memory>
#include <span>
#include <string>
#include <string_view>

#include "services/kv/kv_codec.h"

namespace annulus::statemachine::kv {

constexpr std::uint8_t kDatabases = 16;
/// Clients cannot name the keys of this space, and they neither count them nor flush them.
constexpr std::uint8_t kInternalSpace = kDatabases;
constexpr std::uint8_t kKeySpaces = kInternalSpace + 1;

/// A set of key spaces, with one bit for each.
using SpaceMask = std::uint32_t;
constexpr SpaceMask mask_of_space(std::uint8_t space) { return SpaceMask{1} << space; }
constexpr SpaceMask kAllSpaces = mask_of_space(kKeySpaces) - 1;
constexpr SpaceMask kAllDatabases = mask_of_space(kDatabases) - 1;

/// The number of the space follows. These bytes are not valid UTF-8, and have no brace that would
/// begin a hash tag.
constexpr std::string_view kSpaceMark{"\xff\x00\xa7\x9d\xe3\xc1\xfe", 7};
constexpr std::size_t kMarkedPrefixBytes = kSpaceMark.size() + 1;

inline std::string_view as_text(Bytes bytes) {
  return {reinterpret_cast<const char*>(bytes.data()), bytes.size()};
}
inline Bytes as_bytes(std::string_view text) {
  return {reinterpret_cast<const std::byte*>(text.data()), text.size()};
}
template <typename Object>
Bytes object_bytes(const Object& object) {
  return std::as_bytes(std::span{&object, 1});
}

inline bool is_marked(std::string_view stored) {
  // The first byte decides for nearly all keys, which saves a call of memcmp().
  return stored.size() >= kMarkedPrefixBytes && stored[0] == kSpaceMark[0] &&
         stored.starts_with(kSpaceMark) &&
         static_cast<std::uint8_t>(stored[kSpaceMark.size()]) < kKeySpaces;
}
inline std::uint8_t space_of(std::string_view stored) {
  return is_marked(stored) ? static_cast<std::uint8_t>(stored[kSpaceMark.size()]) : 0;
}
/// The key as clients name it.
inline std::string_view name_of(std::string_view stored) {
  return is_marked(stored) ? stored.substr(kMarkedPrefixBytes) : stored;
}

/// Whether a key of kInternalSpace belongs to the ScriptStore or the FunctionStore.
inline bool holds_scripts(std::string_view name) {
  return name.ends_with("}scripts") || name.ends_with("}script-uses") ||
         name.ends_with("}budgets") || name.starts_with("functions:");
}

inline bool needs_mark(std::uint8_t space, std::string_view name) {
  return space != 0 || name.empty() || is_marked(name);
}
inline std::size_t stored_key_bytes(std::uint8_t space, std::string_view name) {
  return name.size() + (needs_mark(space, name) ? kMarkedPrefixBytes : 0);
}

/// A key as the table has it. It may refer to the name, which must outlive it.
class StoredKey {  // NOLINT(cppcoreguidelines-pro-type-member-init): only what was written is read
 public:
  StoredKey(std::uint8_t space, std::string_view name) : text_(name) {
    if (needs_mark(space, name)) add_mark(space);
  }
  StoredKey(const StoredKey&) = delete;
  StoredKey& operator=(const StoredKey&) = delete;

  std::string_view text() const { return text_; }
  Bytes bytes() const { return as_bytes(text_); }

 private:
  /// It is out of line so that the constructor is short enough to be inlined.
  [[gnu::noinline]] void add_mark(std::uint8_t space) {
    const std::size_t size = kMarkedPrefixBytes + text_.size();
    if (size > short_.size()) long_ = std::make_unique_for_overwrite<char[]>(size);
    char* const marked = long_ != nullptr ? long_.get() : short_.data();
    kSpaceMark.copy(marked, kSpaceMark.size());
    marked[kSpaceMark.size()] = static_cast<char>(space);
    text_.copy(marked + kMarkedPrefixBytes, text_.size());
    text_ = {marked, size};
  }

  std::string_view text_;
  std::array<char, 104> short_;
  std::unique_ptr<char[]> long_;
};

}  // namespace annulus::statemachine::kv
