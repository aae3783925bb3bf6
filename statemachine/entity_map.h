// EntityMap is the ordered map in which an EntityService keeps its state. Context::map() returns
// one. It resembles std::map, but it returns copies: to change a value, put() it again.
#pragma once

#include <cstddef>
#include <cstdint>
#include <iterator>
#include <optional>
#include <utility>

#include "statemachine/entity_encoding.h"

namespace annulus::statemachine {

/// A key is an integer, an enum, a std::string, or a pair or tuple of keys. Keys are in ascending
/// order, as by `<`. For a descending order, negate a number.
///
/// A value is a number, an enum, a std::string, a pair, tuple or ordered container of values, or a
/// struct that lists its members:
///
///   struct Order {
///     std::string owner;
///     std::int64_t quantity = 0;
///     void save(annulus::StateWriter& out) const { out.put(owner, quantity); }
///     void load(annulus::StateReader& in) { in.get(owner, quantity); }
///   };
///
/// Searches and changes take logarithmic time. size() and a step of an iterator take constant time.
/// Copies of an EntityMap refer to the same entries.
template <typename Key, typename Value>
class EntityMap {
 public:
  class Iterator;

  explicit EntityMap(entity::ByteMap bytes) : bytes_(bytes) {}

  std::uint64_t size() const { return bytes_.size(); }
  bool empty() const { return size() == 0; }
  bool contains(const Key& key) const { return search(key).is_found; }
  /// Returns a copy of the key's value, or nothing if the key is absent.
  std::optional<Value> find(const Key& key) const {
    const entity::ByteMap::Place place = search(key);
    if (!place.is_found) return std::nullopt;
    return entity::decode_value<Value>(bytes_, bytes_.at(place.rank).value);
  }

  /// Inserts an entry or replaces its value. Returns true if the key is new.
  bool put(const Key& key, const Value& value) {
    return bytes_.put(entity::Encoder().key(key), entity::Encoder().value(value));
  }
  /// Returns false if the key was absent.
  bool erase(const Key& key) { return bytes_.erase(entity::Encoder().key(key)); }

  /// Iterates in the order of the keys: `for (const auto& [key, value] : map)`.
  Iterator begin() const { return {*this, 0}; }
  std::default_sentinel_t end() const { return {}; }
  /// The first entry whose key is not less than `key`.
  Iterator lower_bound(const Key& key) const { return {*this, search(key).rank}; }
  /// The first entry whose key is greater than `key`.
  Iterator upper_bound(const Key& key) const {
    const entity::ByteMap::Place place = search(key);
    return {*this, place.rank + (place.is_found ? 1 : 0)};
  }

 private:
  entity::ByteMap::Place search(const Key& key) const {
    return bytes_.search(entity::Encoder().key(key));
  }

  entity::ByteMap bytes_;
};

/// An iterator holds a copy of its entry, and no change of the map invalidates it. A loop may
/// therefore put and erase any entries, including the current one. Using an iterator that is at the
/// end throws.
template <typename Key, typename Value>
class EntityMap<Key, Value>::Iterator {
 public:
  using value_type = std::pair<Key, Value>;
  using difference_type = std::ptrdiff_t;

  Iterator(EntityMap map, std::uint64_t rank)
      : map_(map), rank_(rank), changes_(map.bytes_.changes()), is_at_end_(rank >= map.size()) {
    if (is_at_end_) return;
    const entity::ByteMap::Entry stored = map.bytes_.at(rank);
    entry_.first = entity::decode_key<Key>(map.bytes_, stored.key);
    entry_.second = entity::decode_value<Value>(map.bytes_, stored.value);
  }

  const value_type& operator*() const {
    if (is_at_end_) map_.bytes_.fail("has an iterator that is used at its end");
    return entry_;
  }
  const value_type* operator->() const { return &**this; }
  bool operator==(std::default_sentinel_t /*end*/) const { return is_at_end_; }

  /// Moves to the next greater key that the map has now.
  Iterator& operator++() {
    const Key& key = (**this).first;
    *this = changes_ == map_.bytes_.changes() ? Iterator(map_, rank_ + 1) : map_.upper_bound(key);
    return *this;
  }
  void operator++(int) { ++*this; }

 private:
  EntityMap map_;
  std::uint64_t rank_;
  std::uint64_t changes_;  // The rank is right while the map's count of changes equals this.
  bool is_at_end_;
  value_type entry_{};
};

}  // namespace annulus::statemachine
