// Turns the keys and values of an EntityMap into bytes and back. Programs do not use this header
// directly. The bytes are stored and hashed, so the encoding must never change.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <span>
#include <string>
#include <string_view>
#include <tuple>
#include <type_traits>
#include <vector>

#include "statemachine/state_stream.h"

namespace annulus::statemachine::entity {

struct OpenMap;

/// Refers to a map whose keys are in the order of memcmp().
class ByteMap {
 public:
  struct Place {
    std::uint64_t rank;  // This many keys are smaller.
    bool is_found;
  };
  /// Its bytes are valid until the next call.
  struct Entry {
    std::string_view key;
    std::string_view value;
  };

  explicit ByteMap(OpenMap& map) : map_(&map) {}

  std::uint64_t size() const;
  std::uint64_t changes() const;
  Place search(std::string_view key) const;
  Entry at(std::uint64_t rank) const;
  bool put(std::string_view key, std::string_view value);
  bool erase(std::string_view key);
  /// Fails the command with a sentence whose subject is this map.
  [[noreturn]] void fail(const char* predicate) const;

 private:
  OpenMap* map_;
};

/// Flipping this bit puts negative numbers first. Plain char is signed on some machines only, so it
/// counts as unsigned on all.
template <typename Integer>
constexpr std::uint64_t kSignBit = std::is_signed_v<Integer> && !std::is_same_v<Integer, char>
                                       ? std::uint64_t{1} << (8 * sizeof(Integer) - 1)
                                       : 0;

/// Encodes one key or one value. The result is valid as long as the encoder.
class Encoder final : public StateWriter {
 public:
  // NOLINTNEXTLINE(cppcoreguidelines-pro-type-member-init): only what was written is read.
  Encoder() { room_ = short_; }

  template <typename Key>
  std::string_view key(const Key& whole) {
    put_key(whole);
    return written();
  }
  template <typename Value>
  std::string_view value(const Value& whole) {
    put(whole);
    return written();
  }

 private:
  /// An integer is big-endian. A string ends with two zeros, and a 1 follows each zero within it.
  template <typename Key>
  void put_key(const Key& part) {
    if constexpr (std::is_enum_v<Key>) {
      put_key(static_cast<std::underlying_type_t<Key>>(part));
    } else if constexpr (std::is_integral_v<Key> && sizeof(Key) <= 8) {
      const std::uint64_t bits =
          __builtin_bswap64(static_cast<std::uint64_t>(part) ^ kSignBit<Key>);
      write(std::as_bytes(std::span(&bits, 1)).last(sizeof(Key)));
    } else if constexpr (std::is_same_v<Key, std::string>) {
      for (const char each : part) {
        put(each);
        if (each == '\0') put('\1');
      }
      put('\0', '\0');
    } else if constexpr (kinds::Tuple<Key>) {
      std::apply([this](const auto&... each) { (this->put_key(each), ...); }, part);
    } else {
      static_assert(kinds::kUnknown<Key>,
                    "A key is an integer, an enum, a std::string, or a pair or tuple of keys.");
    }
  }
  std::string_view written() const {
    const std::byte* const first = long_.empty() ? short_.data() : long_.data();
    return {reinterpret_cast<const char*>(first), static_cast<std::size_t>(room_.data() - first)};
  }
  std::span<std::byte> next() override {
    if (long_.empty()) long_.assign(short_.begin(), short_.end());
    const std::size_t used = long_.size();
    long_.resize(2 * used);
    return std::span(long_).subspan(used);
  }

  std::array<std::byte, 128> short_;
  std::vector<std::byte> long_;
};

class Decoder final : public StateReader {
 public:
  explicit Decoder(std::string_view bytes) : StateReader(bytes.size()), bytes_(bytes) {}

  template <typename Key>
  void get_key(Key& part) {
    if constexpr (std::is_enum_v<Key>) {
      std::underlying_type_t<Key> number{};
      get_key(number);
      part = static_cast<Key>(number);
    } else if constexpr (std::is_integral_v<Key>) {
      std::uint64_t bits = 0;
      read(std::as_writable_bytes(std::span(&bits, 1)).last(sizeof(Key)));
      part = static_cast<Key>(__builtin_bswap64(bits) ^ kSignBit<Key>);
    } else if constexpr (std::is_same_v<Key, std::string>) {
      for (char each = get<char>(); each != '\0' || get<char>() != '\0'; each = get<char>()) {
        part.push_back(each);
      }
    } else {
      std::apply([this](auto&... each) { (this->get_key(each), ...); }, part);
    }
  }
  bool has_read_exactly_all() const { return !more() && status().ok(); }

 private:
  std::span<const std::byte> next() override { return std::as_bytes(std::span(bytes_)); }

  std::string_view bytes_;
};

template <typename Key>
Key decode_key(const ByteMap& map, std::string_view bytes) {
  Decoder decoder(bytes);
  Key key{};
  decoder.get_key(key);
  if (!decoder.has_read_exactly_all()) map.fail("has a key that was stored with another type");
  return key;
}

template <typename Value>
Value decode_value(const ByteMap& map, std::string_view bytes) {
  Decoder decoder(bytes);
  auto value = decoder.get<Value>();
  if (!decoder.has_read_exactly_all()) map.fail("has a value that was stored with another type");
  return value;
}

}  // namespace annulus::statemachine::entity
