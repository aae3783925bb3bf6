// Copies of items, which a command collects and sorts before it gives them to a Collection at once.
// It counts no work.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "services/kv/collections/item_run.h"
#include "services/kv/joined_text.h"

namespace annulus::statemachine::kv {

class ItemBuffer {
 public:
  /// `bytes` is the size of all keys and values.
  void reserve(std::size_t items, std::size_t bytes) {
    places_.reserve(items);
    bytes_.reserve(bytes);
  }
  /// The item does not lie in this buffer. Those that were read from it become invalid.
  void add(const Item& item) {
    places_.push_back({leading_word_of(item.key), bytes_.size(),
                       static_cast<std::uint32_t>(item.key.size()),
                       static_cast<std::uint32_t>(item.value.size())});
    append_joined(bytes_, item.key, item.value);
    weight_ += item_weight(item);
  }

  std::size_t size() const { return places_.size(); }
  bool empty() const { return places_.empty(); }
  /// The sum of item_weight() over all items.
  std::uint64_t weight() const { return weight_; }
  Item operator[](std::size_t index) const { return item_at(places_[index]); }

  /// Sorts the items from `first` on by their keys. Those with equal keys keep their order.
  void sort(std::size_t first = 0);

 private:
  struct Place {
    std::uint64_t word;  // the leading one of the key
    std::uint64_t offset;
    std::uint32_t key_bytes;
    std::uint32_t value_bytes;
  };

  Item item_at(const Place& place) const {
    const char* const key = bytes_.data() + place.offset;
    return {{key, place.key_bytes}, {key + place.key_bytes, place.value_bytes}};
  }

  std::vector<Place> places_;
  std::string bytes_;
  std::uint64_t weight_ = 0;
};

}  // namespace annulus::statemachine::kv
