// Turns the keys and values of an EntityMap into bytes and back. Programs do not use this header
// directly. The bytes are stored and hashed, so the encoding must never change.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <cstring>
#include <memory>
#include <span>
#include <string>
#include <string_view>
#include <tuple>
#include <type_traits>
#include <utility>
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

  /// `shape` is from map_shape(). It is null below the feature level that records shapes.
  ByteMap(OpenMap& map, const std::string* shape) : map_(&map), shape_(shape) {}

  bool keeps_padding() const { return shape_ == nullptr; }
  std::uint64_t size() const;
  std::uint64_t changes() const;
  Place search(std::string_view key) const;
  Entry at(std::uint64_t rank) const;
  bool put(std::string_view key, std::string_view value);
  bool erase(std::string_view key);
  void clear();
  /// Keeps an object until execute() or on_timer() returns.
  void keep_alive(std::shared_ptr<const void> object) const;
  /// Fails the command with a sentence whose subject is this map.
  [[noreturn]] void fail(const char* predicate) const;

 private:
  void check_shape() const;
  void compare_shapes() const;

  OpenMap* map_;
  const std::string* shape_;
};

/// Flipping this bit puts negative numbers first. Plain char is signed on some machines only, so it
/// counts as unsigned on all.
template <typename Integer>
constexpr std::uint64_t kSignBit = std::is_signed_v<Integer> && !std::is_same_v<Integer, char>
                                       ? std::uint64_t{1} << (8 * sizeof(Integer) - 1)
                                       : 0;

template <typename Number>
std::string number_shape() {
  if (std::is_same_v<Number, bool>) return "bool";
  // The signs of these two types depend on the machine.
  constexpr bool kIsText = std::is_same_v<Number, char> || std::is_same_v<Number, wchar_t>;
  std::string kind = std::is_signed_v<Number> && !kIsText ? "i" : "u";
  if (std::is_floating_point_v<Number>) kind[0] = 'f';
  return kind.append(std::to_string(8 * (sizeof(Number) - kinds::kPaddingBytes<Number>)));
}

/// Describes how a type is encoded, without any name from C++. Types with the same encoding, such
/// as an enum and its integer, or a vector and a list, have the same shape.
template <typename Qualified>
void append_shape(std::string& shape) {
  using T = std::remove_cvref_t<Qualified>;
  constexpr std::size_t kShapeBytesMax = 256;  // A container may contain its own type.
  if (shape.size() > kShapeBytesMax) return;
  if constexpr (kinds::Saves<T> || kinds::Loads<T>) {
    shape += "struct";
  } else if constexpr (std::is_enum_v<T>) {
    shape += number_shape<std::underlying_type_t<T>>();
  } else if constexpr (kinds::kNumber<T>) {
    shape += number_shape<T>();
  } else if constexpr (kinds::Duration<T>) {
    append_shape<typename T::rep>(shape);
    shape.append("*").append(std::to_string(T::period::num));
    shape.append("s/").append(std::to_string(T::period::den));
  } else if constexpr (kinds::TimePoint<T>) {
    append_shape<typename T::duration>(shape += "time ");
  } else if constexpr (kinds::Optional<T>) {
    append_shape<typename T::value_type>(shape += '(');
    shape += ")?";
  } else if constexpr (kinds::Tuple<T>) {
    const auto append_each = [&]<std::size_t... kIndex>(std::index_sequence<kIndex...>) {
      (append_shape<std::tuple_element_t<kIndex, T>>(shape += kIndex == 0 ? "" : ","), ...);
    };
    append_each(std::make_index_sequence<std::tuple_size_v<T>>());
  } else if constexpr (kinds::Container<T>) {
    if constexpr (requires { std::tuple_size<T>::value; }) {
      shape += std::to_string(std::tuple_size_v<T>);
    }
    append_shape<kinds::ElementOf<T>>(shape += '[');
    shape += ']';
  }
}

/// Returns the shapes of the key and the value with a colon between them, such as "i64,u32:[u8]".
template <typename Key, typename Value>
const std::string& map_shape() {
  // It is never destroyed, because workers may still be running when the process exits.
  static const std::string* const kShape = [] {
    auto* const shape = new std::string();
    append_shape<Key>(*shape);
    append_shape<Value>(*shape += ':');
    return shape;
  }();
  return *kShape;
}

/// Encodes one key or one value. The result is valid as long as the encoder.
class Encoder final : public StateWriter {
 public:
  // NOLINTNEXTLINE(cppcoreguidelines-pro-type-member-init): only what was written is read.
  explicit Encoder(bool keeps_padding = false) : StateWriter(keeps_padding) { room_ = short_; }

  template <typename Key>
  std::string_view key(const Key& whole) {
    put_key(whole);
    return written();
  }
  template <typename Value>
  std::string_view value(const Value& whole) {
    if constexpr (std::is_integral_v<Value>) {
      write_number(std::as_bytes(std::span(&whole, 1)));
    } else {
      put(whole);
    }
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
      write_number(std::as_bytes(std::span(&bits, 1)).last(sizeof(Key)));
    } else if constexpr (std::is_same_v<Key, std::string>) {
      for (std::string_view rest = part;; put('\0', '\1')) {
        const std::string_view text = rest.substr(0, rest.find('\0'));
        write(std::as_bytes(std::span(text)));
        if (text.size() == rest.size()) break;
        rest.remove_prefix(text.size() + 1);
      }
      put('\0', '\0');
    } else if constexpr (kinds::Duration<Key>) {
      put_key(part.count());
    } else if constexpr (kinds::TimePoint<Key>) {
      put_key(part.time_since_epoch());
    } else if constexpr (kinds::Optional<Key>) {
      put(part.has_value());
      if (part) put_key(*part);
    } else if constexpr (kinds::Tuple<Key>) {
      std::apply([this](const auto&... each) { (this->put_key(each), ...); }, part);
    } else {
      static_assert(kinds::kUnknown<Key>,
                    "A key is an integer, an enum, a std::string, a time, a duration, or a pair, "
                    "tuple or optional of keys.");
    }
  }
  /// Unlike write(), it is small enough to be inlined, and then takes one store.
  void write_number(std::span<const std::byte> bytes) {
    if (room_.size() < bytes.size()) return write(bytes);
    std::memcpy(room_.data(), bytes.data(), bytes.size());
    room_ = room_.subspan(bytes.size());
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

/// Reads what Encoder::key() wrote. Missing bytes read as zeros.
class KeyDecoder {
 public:
  explicit KeyDecoder(std::string_view bytes) : rest_(bytes) {}

  template <typename Key>
  void get_key(Key& part) {
    if constexpr (std::is_enum_v<Key>) {
      std::underlying_type_t<Key> number{};
      get_key(number);
      part = static_cast<Key>(number);
    } else if constexpr (std::is_integral_v<Key>) {
      part = static_cast<Key>(take<sizeof(Key)>() ^ kSignBit<Key>);
    } else if constexpr (std::is_same_v<Key, std::string>) {
      for (;; part.push_back('\0')) {
        const std::string_view text = rest_.substr(0, rest_.find('\0'));
        part.append(text);
        rest_.remove_prefix(text.size());
        if (take<2>() == 0) break;
      }
    } else if constexpr (kinds::Duration<Key>) {
      typename Key::rep count{};
      get_key(count);
      part = Key(count);
    } else if constexpr (kinds::TimePoint<Key>) {
      typename Key::duration since_epoch{};
      get_key(since_epoch);
      part = Key(since_epoch);
    } else if constexpr (kinds::Optional<Key>) {
      if (take<1>() != 0) get_key(part.emplace());
    } else {
      std::apply([this](auto&... each) { (this->get_key(each), ...); }, part);
    }
  }
  bool has_read_exactly_all() const { return rest_.empty() && !was_too_short_; }

 private:
  /// Reads a big-endian number.
  template <std::size_t kBytes>
  std::uint64_t take() {
    if (rest_.size() < kBytes) {
      was_too_short_ = true;
      return 0;
    }
    std::uint64_t bits = 0;
    std::memcpy(std::as_writable_bytes(std::span(&bits, 1)).last(kBytes).data(), rest_.data(),
                kBytes);
    rest_.remove_prefix(kBytes);
    return __builtin_bswap64(bits);
  }

  std::string_view rest_;
  bool was_too_short_ = false;
};

class ValueDecoder final : public StateReader {
 public:
  explicit ValueDecoder(std::string_view bytes) : StateReader(bytes.size()), bytes_(bytes) {}

  bool has_read_exactly_all() const { return !more() && status().ok(); }

 private:
  std::span<const std::byte> next() override { return std::as_bytes(std::span(bytes_)); }

  std::string_view bytes_;
};

template <typename Key>
Key decode_key(const ByteMap& map, std::string_view bytes) {
  KeyDecoder decoder(bytes);
  Key key{};
  decoder.get_key(key);
  if (!decoder.has_read_exactly_all()) map.fail("has a key that was stored with another type");
  return key;
}

template <typename Value>
Value decode_value(const ByteMap& map, std::string_view bytes) {
  if constexpr (std::is_integral_v<Value> && !std::is_same_v<Value, bool>) {
    if (Value number = 0; bytes.size() == sizeof(number)) {
      std::memcpy(&number, bytes.data(), sizeof(number));
      return number;
    }
  }
  ValueDecoder decoder(bytes);
  auto value = decoder.get<Value>();
  if (!decoder.has_read_exactly_all()) map.fail("has a value that was stored with another type");
  return value;
}

}  // namespace annulus::statemachine::entity
