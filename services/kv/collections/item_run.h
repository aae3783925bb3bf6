// A sequence of items in one piece of memory: a whole small collection, or a leaf of a large one.
//
//   | u16 count | u16 end of each item, counted from the first item | the items |
//
// An item is the length of its key, the key, and the value. The length takes one byte below 128,
// and otherwise two, the high one first and with its top bit set. In a leaf, an item that is too
// long is replaced by an ItemStub, whose first byte is 0xff.
#pragma once

#include <array>
#include <bit>
#include <cstddef>
#include <cstdint>
#include <cstring>
#include <optional>
#include <span>
#include <string_view>

#include "dataplane/wire_int.h"

namespace annulus::statemachine::kv {

struct Item {
  std::string_view key;
  std::string_view value;
};

/// Stands for an item whose key and value lie in a chain of pages.
struct ItemStub {
  static constexpr std::uint8_t kMark = 0xff;

  std::uint8_t mark = kMark;
  u32le key_bytes{};
  u32le value_bytes{};
  u32le first_page{};
  u64le hash{};
  std::array<char, 32> key_prefix{};
};
static_assert(sizeof(ItemStub) == 53);

constexpr std::size_t encoded_bytes(std::size_t key_bytes, std::size_t value_bytes) {
  return (key_bytes < 0x80 ? 1 : 2) + key_bytes + value_bytes;
}
/// What an item counts towards the memory limit, wherever it lies. It is what it adds to a run.
constexpr std::size_t item_weight(std::size_t key_bytes, std::size_t value_bytes) {
  return sizeof(u16le) + encoded_bytes(key_bytes, value_bytes);
}
constexpr std::size_t item_weight(const Item& item) {
  return item_weight(item.key.size(), item.value.size());
}

inline bool is_stub(std::string_view encoded) {
  return static_cast<std::uint8_t>(encoded[0]) == ItemStub::kMark;
}
inline const ItemStub& stub_of(std::string_view encoded) {
  return *reinterpret_cast<const ItemStub*>(encoded.data());
}
/// `encoded` is not a stub.
inline Item decode_item(std::string_view encoded) {
  std::size_t key_bytes = static_cast<std::uint8_t>(encoded[0]);
  std::size_t begin = 1;
  if (key_bytes >= 0x80) {
    key_bytes = (key_bytes & 0x7fU) << 8U | static_cast<std::uint8_t>(encoded[begin++]);
  }
  const char* const key = encoded.data() + begin;
  return {{key, key_bytes}, {key + key_bytes, encoded.size() - begin - key_bytes}};
}
void encode_item(const Item& item, char* to);

/// Where a key is, or would be inserted.
struct Position {
  std::uint64_t rank = 0;
  bool found = false;
};

/// The first eight bytes of a key, padded with zeros, as a number. If those of two keys differ, the
/// keys compare in the same way. That decides nearly all comparisons of a search.
inline std::uint64_t leading_word(const char* eight_bytes) {
  u64le word;
  std::memcpy(&word, eight_bytes, sizeof(word));
  return std::byteswap(word.get());
}
inline std::uint64_t leading_word_of(std::string_view key) {
  if (key.size() >= sizeof(u64le)) return leading_word(key.data());
  std::uint64_t word = 0;
  for (std::size_t i = 0; i < key.size(); ++i) {
    word |= std::uint64_t{static_cast<std::uint8_t>(key[i])} << (56 - 8 * i);
  }
  return word;
}

/// Reads a run. It refers to the memory, at any alignment.
class RunView {
 public:
  explicit RunView(const char* memory) : memory_(memory) {}

  std::uint32_t count() const { return numbers()[0]; }
  std::size_t bytes() const { return head_bytes() + begin_of(count()); }
  /// The encoded item.
  std::string_view operator[](std::uint32_t index) const {
    return {memory_ + head_bytes() + begin_of(index), begin_of(index + 1) - begin_of(index)};
  }

  const char* address_of(std::size_t index) const {
    return memory_ + head_bytes() + begin_of(index);
  }

  /// The key of an item, unless it has 128 bytes or more or the item is a stub.
  std::optional<std::string_view> short_key(std::size_t index) const {
    const char* const item = address_of(index);
    const auto bytes = static_cast<std::uint8_t>(*item);
    if (bytes >= 0x80) return std::nullopt;
    return std::string_view(item + 1, bytes);
  }

  /// Finds the first item whose key is not below the one with this leading word. Where the word
  /// does not decide, `compare(encoded)` compares the item's key with that key.
  template <typename Compare>
  Position search(std::uint64_t word, const Compare& compare) const {
    const char* const items = memory_ + head_bytes();
    const auto order_at = [&](std::size_t index) {
      return compare((*this)[static_cast<std::uint32_t>(index)]);
    };
    // The first item has no stored beginning, so the loop leaves it out.
    std::size_t low = 0;
    for (std::size_t left = count(); left > 1;) {
      const std::size_t half = left / 2;
      const std::size_t middle = low + half;
      const char* const item = items + numbers()[middle].get();
      const bool has_word = static_cast<std::int8_t>(*item) >= std::int8_t{sizeof(word)};
      left -= half;
      if (has_word && leading_word(item + 1) != word) [[likely]] {
        low = leading_word(item + 1) < word ? middle : low;
        continue;
      }
      const int order = order_at(middle);
      if (order == 0) return {middle, true};
      if (order < 0) low = middle;
    }
    if (low != 0) return {low + 1, false};
    const int order = count() == 0 ? 1 : order_at(0);
    return {order < 0 ? 1U : 0U, order == 0};
  }

  /// Whether foreign bytes begin with a run that lies within them.
  static bool sound(std::string_view bytes, bool allows_stubs);

 protected:
  void view(const char* memory) { memory_ = memory; }
  const u16le* numbers() const { return reinterpret_cast<const u16le*>(memory_); }
  std::size_t head_bytes() const { return sizeof(u16le) * (1 + count()); }
  std::size_t begin_of(std::size_t index) const { return index == 0 ? 0 : numbers()[index].get(); }

 private:
  const char* memory_;
};

/// Changes a run. The caller makes sure that the memory has room.
class RunEditor : public RunView {
 public:
  /// The run stays at the beginning of `memory`.
  explicit RunEditor(char* memory) : RunView(memory), memory_(memory) {}
  /// The run begins at `offset` in `room`, and may slide within it. A change then moves only the
  /// items on its shorter side, unless that side has no room left.
  RunEditor(std::span<char> room, std::uint32_t& offset)
      : RunView(&room[offset]), memory_(&room[offset]), offset_(&offset), capacity_(room.size()) {}

  void clear() { numbers()[0] = 0; }
  /// Returns where the `bytes` of the new item go.
  char* insert(std::uint32_t index, std::size_t bytes);
  /// Gives an item another size, and returns where it goes.
  char* resize(std::uint32_t index, std::size_t bytes);
  void erase(std::uint32_t first, std::uint32_t erased);
  /// Replaces all items by `total` new ones. `write(index, to)` encodes one, and returns its size.
  template <typename Write>
  void assign(std::uint32_t total, const Write& write) {
    numbers()[0] = static_cast<std::uint16_t>(total);
    char* const items = memory_ + head_bytes();
    std::size_t end = 0;
    for (std::uint32_t i = 0; i < total; ++i) {
      end += write(i, items + end);
      numbers()[1 + i] = static_cast<std::uint16_t>(end);
    }
  }
  /// Copies the items of another run from `first` on to the end of this one.
  void append(const RunView& other, std::uint32_t first);

 private:
  u16le* numbers() { return reinterpret_cast<u16le*>(memory_); }
  void shift_ends(std::uint32_t first, std::size_t by);
  std::ptrdiff_t slide_for_insert(std::uint32_t index, std::size_t bytes) const;
  void note_slide(std::ptrdiff_t by);
  void slide_to_front();

  char* memory_;
  std::uint32_t* offset_ = nullptr;
  std::size_t capacity_ = 0;
};

}  // namespace annulus::statemachine::kv
