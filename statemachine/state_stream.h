// A state machine's state as bytes: StateWriter takes what save() puts, StateReader gives it to
// load(), in the same order. They handle numbers, times, text, pairs, optionals, standard
// containers of these, and whatever has save() and load() of its own. See state_machine.h.
#pragma once

#include <algorithm>
#include <array>
#include <chrono>
#include <cstdint>
#include <cstring>
#include <limits>
#include <optional>
#include <ranges>
#include <span>
#include <string>
#include <string_view>
#include <tuple>
#include <type_traits>
#include <utility>

#include "dataplane/result.h"
#include "dataplane/wire_int.h"

namespace annulus::statemachine {

class StateWriter;
class StateReader;

/// What put() and get() can tell apart.
namespace kinds {
template <typename T>
constexpr bool kNumber = std::is_arithmetic_v<T> || std::is_enum_v<T>;
/// The bytes at the end of a number that have no meaning. Only the long double of x86 has any.
template <typename T>
constexpr std::size_t kPaddingBytes = 0;
template <>
inline constexpr std::size_t kPaddingBytes<long double> =
    std::numeric_limits<long double>::digits == 64 ? sizeof(long double) - 10 : 0;
template <typename T>
concept Duration = std::is_same_v<T, std::chrono::duration<typename T::rep, typename T::period>>;
template <typename T>
concept TimePoint =
    std::is_same_v<T, std::chrono::time_point<typename T::clock, typename T::duration>>;
template <typename T>
concept Optional = std::is_same_v<T, std::optional<typename T::value_type>>;
template <typename T>
concept Saves = requires(const T& value, StateWriter& out) {
  value.save(out);
};
template <typename T>
concept Loads = requires(T& value, StateReader& in) {
  value.load(in);
};
template <typename T>
concept Tuple = !std::ranges::range<T> && requires {
  std::tuple_size<T>::value;
};
template <typename T>
concept Container = std::ranges::range<T> && !std::is_array_v<T>;
template <typename T>  // whose length is part of the state
concept Grows = std::is_same_v<T, std::string_view> || requires(T& values) {
  values.clear();
};
template <typename T>
concept Hashed = requires {
  typename T::hasher;
};

template <typename T>
struct Element {
  using Type = T;
};
template <typename Key, typename Value>  // of a map
struct Element<std::pair<const Key, Value>> {
  using Type = std::pair<Key, Value>;
};
template <typename T>
using ElementOf = typename Element<std::ranges::range_value_t<T>>::Type;
/// Whose elements lie side by side, and are what is written of them.
template <typename T>
constexpr bool kFlat =
    std::ranges::contiguous_range<T>&& kNumber<ElementOf<T>> && !std::is_same_v<ElementOf<T>, bool>;
template <typename T>
constexpr bool kUnknown = false;
}  // namespace kinds

class StateWriter {
 public:
  StateWriter(const StateWriter&) = delete;
  StateWriter& operator=(const StateWriter&) = delete;

  template <typename... Values>
  void put(const Values&... values) {
    (put_one(values), ...);
  }
  /// Bytes as they are. Their number is not written.
  void write(std::span<const std::byte> bytes) {
    while (!bytes.empty()) {
      if (room_.empty()) room_ = next();
      const std::size_t count = std::min(bytes.size(), room_.size());
      std::memcpy(room_.data(), bytes.data(), count);
      room_ = room_.subspan(count);
      bytes = bytes.subspan(count);
    }
  }

 protected:
  StateWriter() = default;
  /// Below feature level 6, the padding of a number is written as it lies in memory.
  explicit StateWriter(bool keeps_padding) : keeps_padding_(keeps_padding) {}
  ~StateWriter() = default;
  /// The room is full: more of it.
  virtual std::span<std::byte> next() = 0;
  std::span<std::byte> room_;

 private:
  template <typename T>
  void put_one(const T& value) {
    if constexpr (kinds::Saves<T>) {
      value.save(*this);
    } else if constexpr (kinds::kNumber<T>) {
      put_numbers(&value, 1);
    } else if constexpr (kinds::Duration<T>) {
      put_one(value.count());
    } else if constexpr (kinds::TimePoint<T>) {
      put_one(value.time_since_epoch());
    } else if constexpr (kinds::Optional<T>) {
      put_one(value.has_value());
      if (value) put_one(*value);
    } else if constexpr (kinds::Tuple<T>) {
      std::apply([this](const auto&... each) { this->put(each...); }, value);
    } else if constexpr (kinds::Container<T>) {
      static_assert(!kinds::Hashed<T>,
                    "An unordered container has another order on every replica: keep std::map or "
                    "std::set, or put its entries in an order of your own.");
      if constexpr (kinds::Grows<T>) {
        put_one(static_cast<std::uint64_t>(std::ranges::distance(value)));
      }
      if constexpr (kinds::kFlat<T>) {
        put_numbers(std::ranges::data(value), std::ranges::size(value));
      } else {
        for (const std::ranges::range_value_t<T>& each : value) put_one(each);
      }
    } else {
      static_assert(kinds::kUnknown<T>,
                    "put() has no bytes for this type: put its members one by one, or give it "
                    "save(StateWriter&) const and load(StateReader&).");
    }
  }
  template <typename T>
  void put_numbers(const T* numbers, std::size_t count) {
    constexpr std::array<std::byte, kinds::kPaddingBytes<T>> kZeros{};
    if (kZeros.empty() || keeps_padding_) return write(std::as_bytes(std::span(numbers, count)));
    for (const T& number : std::span(numbers, count)) {
      write(std::as_bytes(std::span(&number, 1)).first(sizeof(T) - kZeros.size()));
      write(kZeros);
    }
  }

  bool keeps_padding_ = false;
};

class StateReader {
 public:
  StateReader(const StateReader&) = delete;
  StateReader& operator=(const StateReader&) = delete;

  /// What is not there any more reads as zeros and empty containers, and fails.
  template <typename... Values>
  void get(Values&... values) {
    (get_one(values), ...);
  }
  template <typename Value>
  Value get() {
    Value value{};
    get_one(value);
    return value;
  }
  void read(std::span<std::byte> bytes) {
    if (bytes.size() > left_) {
      fail("it reads beyond what save() wrote");
      std::ranges::fill(bytes, std::byte{});
      return;
    }
    left_ -= bytes.size();
    while (!bytes.empty()) {
      if (ahead_.empty()) ahead_ = next();
      const std::size_t count = std::min(bytes.size(), ahead_.size());
      std::memcpy(bytes.data(), ahead_.data(), count);
      ahead_ = ahead_.subspan(count);
      bytes = bytes.subspan(count);
    }
  }
  /// Whether there are bytes left.
  bool more() const { return left_ != 0; }
  /// The state is not taken, and nothing more of it is read: why.
  void fail(std::string why) {
    if (status_.ok()) status_ = Error{std::move(why)};
    left_ = 0;
  }
  const Status& status() const { return status_; }

 protected:
  explicit StateReader(std::uint64_t bytes) : left_(bytes) {}
  ~StateReader() = default;
  /// What follows; called only if there is something.
  virtual std::span<const std::byte> next() = 0;
  /// Whether any number so far had padding that was not zero.
  bool has_read_padding() const { return has_read_padding_; }
  std::uint64_t left_;

 private:
  template <typename T>
  void get_one(T& value) {
    if constexpr (kinds::Loads<T>) {
      value.load(*this);
    } else if constexpr (std::is_same_v<T, bool>) {
      value = get<std::uint8_t>() != 0;
    } else if constexpr (kinds::kNumber<T>) {
      get_numbers(&value, 1);
    } else if constexpr (kinds::Duration<T>) {
      value = T(get<typename T::rep>());
    } else if constexpr (kinds::TimePoint<T>) {
      value = T(get<typename T::duration>());
    } else if constexpr (kinds::Optional<T>) {
      value.reset();
      if (get<bool>()) value.emplace(get<typename T::value_type>());
    } else if constexpr (kinds::Tuple<T>) {
      std::apply([this](auto&... each) { this->get(each...); }, value);
    } else if constexpr (kinds::Container<T> && kinds::Grows<T>) {
      get_entries(value);
    } else if constexpr (kinds::Container<T>) {
      for (auto& each : value) get_one(each);
    } else {
      static_assert(kinds::kUnknown<T>,
                    "get() has no bytes for this type: get its members one by one, or give it "
                    "save(StateWriter&) const and load(StateReader&).");
    }
  }
  template <typename T>
  void get_entries(T& values) {
    using Each = kinds::ElementOf<T>;
    values.clear();
    std::uint64_t count = get<std::uint64_t>();
    // Every entry takes a byte at least: no memory is asked for that the bytes cannot fill.
    if (count > left_ / (kinds::kFlat<T> ? sizeof(Each) : 1)) {
      return fail("it reads a container where save() wrote something else");
    }
    if constexpr (kinds::kFlat<T>) {
      values.resize(count);
      get_numbers(std::ranges::data(values), count);
    } else {
      for (; count > 0 && status_.ok(); --count) values.insert(values.end(), get<Each>());
    }
  }
  template <typename T>
  void get_numbers(T* numbers, std::size_t count) {
    read(std::as_writable_bytes(std::span(numbers, count)));
    if constexpr (kinds::kPaddingBytes<T> != 0) {
      for (const T& number : std::span(numbers, count)) {
        const auto padding = std::as_bytes(std::span(&number, 1)).last(kinds::kPaddingBytes<T>);
        for (const std::byte each : padding) has_read_padding_ |= each != std::byte{};
      }
    }
  }

  std::span<const std::byte> ahead_;
  bool has_read_padding_ = false;
  Status status_;
};

}  // namespace annulus::statemachine
