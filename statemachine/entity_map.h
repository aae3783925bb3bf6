// EntityMap is the ordered map in which an EntityService keeps its state. Context::map() returns
// one. It resembles std::map, but it returns copies: to change a value, put() it again.
#pragma once

#include <cstddef>
#include <cstdint>
#include <iterator>
#include <memory>
#include <optional>
#include <utility>

#include "statemachine/entity_encoding.h"

namespace annulus::statemachine {

/// A key is an integer, an enum, a std::string, a time or duration of std::chrono, or a pair, tuple
/// or optional of keys. Keys are in ascending order, as by `<`.
///
/// A value is any such type, a floating-point number, a pair, tuple, optional or ordered container
/// of values, or a struct that lists its members:
///
///   struct Order {
///     std::string owner;
///     std::int64_t quantity = 0;
///     void save(annulus::StateWriter& out) const { out.put(owner, quantity); }
///     void load(annulus::StateReader& in) { in.get(owner, quantity); }
///   };
///
/// While a map has entries, a command that reads or writes them with another kind, width or sign
/// fails. The members of a struct are not checked.
///
/// Searches and changes take logarithmic time. size() and a step of an iterator take constant time.
/// Copies of an EntityMap refer to the same entries.
template <typename Key, typename Value>
class EntityMap {
 public:
  class Iterator;
  class Reversed;

  explicit EntityMap(entity::ByteMap bytes) : bytes_(bytes) {}

  std::uint64_t size() const { return bytes_.size(); }
  bool empty() const { return size() == 0; }
  bool contains(const Key& key) const { return search(key).is_found; }
  /// Returns a copy of the key's value, or nothing if the key is absent. Keep the result in a
  /// variable before you take a reference into it.
  std::optional<Value> find(const Key& key) const {
    const entity::ByteMap::Place place = search(key);
    if (!place.is_found) return std::nullopt;
    return entity::decode_value<Value>(bytes_, bytes_.at(place.rank).value);
  }

  /// Inserts an entry or replaces its value. Returns true if the key is new.
  bool put(const Key& key, const Value& value) {
    return bytes_.put(entity::Encoder().key(key),
                      entity::Encoder(bytes_.keeps_padding()).value(value));
  }
  /// Returns false if the key was absent.
  bool erase(const Key& key) { return bytes_.erase(entity::Encoder().key(key)); }
  /// Removes all entries, whatever their types, in linear time.
  void clear() { bytes_.clear(); }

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

  /// Iterates from the greatest key down: `for (const auto& [key, value] : map.reversed())`.
  Reversed reversed() const { return Reversed(*this); }
  Iterator rbegin() const { return {*this, size() - 1, true}; }
  std::default_sentinel_t rend() const { return {}; }
  /// Iterates down from the last entry whose key is less than `key`.
  Iterator rbegin_below(const Key& key) const { return {*this, search(key).rank - 1, true}; }

 private:
  entity::ByteMap::Place search(const Key& key) const {
    return bytes_.search(entity::Encoder().key(key));
  }

  entity::ByteMap bytes_;
};

/// An iterator holds a copy of its entry, and no change of the map invalidates it. A loop may
/// therefore put and erase any entries, including the current one. Using an iterator that is at the
/// end throws.
///
/// A reference to the entry is valid until its iterator moves or ends. One from an iterator without
/// a name, as in `*map.begin()`, is valid until execute() or on_timer() returns.
template <typename Key, typename Value>
class EntityMap<Key, Value>::Iterator {
 public:
  using value_type = std::pair<Key, Value>;
  using difference_type = std::ptrdiff_t;

  /// The rank before 0 wraps around, and so is at the end too.
  Iterator(EntityMap map, std::uint64_t rank, bool descends = false)
      : map_(map),
        rank_(rank),
        changes_(map.bytes_.changes()),
        descends_(descends),
        is_at_end_(rank >= map.size()) {
    if (is_at_end_) return;
    const entity::ByteMap::Entry stored = map.bytes_.at(rank);
    entry_.first = entity::decode_key<Key>(map.bytes_, stored.key);
    entry_.second = entity::decode_value<Value>(map.bytes_, stored.value);
  }

  const value_type& operator*() const& {
    if (is_at_end_) map_.bytes_.fail("has an iterator that is used at its end");
    return entry_;
  }
  const value_type& operator*() && {
    if (is_at_end_) return **this;  // This throws.
    auto kept = std::make_shared<value_type>(std::move(entry_));
    const value_type& entry = *kept;
    map_.bytes_.keep_alive(std::move(kept));
    return entry;
  }
  const value_type* operator->() const& { return &**this; }
  const value_type* operator->() && { return &*std::move(*this); }
  bool operator==(std::default_sentinel_t /*end*/) const { return is_at_end_; }

  /// Moves to the next key in its direction that the map has now.
  Iterator& operator++() {
    const Key& key = (**this).first;
    if (changes_ == map_.bytes_.changes()) {
      *this = Iterator(map_, descends_ ? rank_ - 1 : rank_ + 1, descends_);
    } else {
      *this = descends_ ? map_.rbegin_below(key) : map_.upper_bound(key);
    }
    return *this;
  }
  void operator++(int) { ++*this; }

 private:
  EntityMap map_;
  std::uint64_t rank_;
  std::uint64_t changes_;  // The rank is right while the map's count of changes equals this.
  bool descends_;
  bool is_at_end_;
  value_type entry_{};
};

template <typename Key, typename Value>
class EntityMap<Key, Value>::Reversed {
 public:
  explicit Reversed(EntityMap map) : map_(map) {}

  Iterator begin() const { return map_.rbegin(); }
  std::default_sentinel_t end() const { return {}; }

 private:
  EntityMap map_;
};

}  // namespace annulus::statemachine
