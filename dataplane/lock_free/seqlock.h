// A value that several threads read and change without waiting for each other. A change that meets
// another one is left out, and a read that meets a change fails. So it suits statistics.
#pragma once

#include <array>
#include <atomic>
#include <cstdint>
#include <cstring>
#include <optional>
#include <thread>
#include <type_traits>

namespace annulus::dataplane {

template <typename Value>
class Seqlock {
 public:
  Seqlock() { write(Value{}); }

  /// Calls `change` with the value, unless another thread is changing it.
  template <typename Change>
  void try_change(const Change& change) {
    std::uint64_t version = version_.load(std::memory_order_relaxed) & ~std::uint64_t{1};
    if (!version_.compare_exchange_strong(version, version + 1, std::memory_order_acquire)) return;
    Value value = read();
    change(value);
    write(value);
    version_.store(version + 2, std::memory_order_release);
  }

  std::optional<Value> try_load() const {
    const std::uint64_t version = version_.load(std::memory_order_acquire);
    const Value value = read();
    const bool is_whole = version % 2 == 0 && version_.load(std::memory_order_relaxed) == version;
    return is_whole ? std::optional(value) : std::nullopt;
  }
  /// Tries until it succeeds, so cores do not call it.
  Value load() const {
    for (;; std::this_thread::yield()) {
      if (const std::optional<Value> value = try_load()) return *value;
    }
  }

 private:
  static_assert(std::is_trivially_copyable_v<Value>);
  static constexpr std::size_t kWords = (sizeof(Value) + 7) / 8;

  Value read() const {
    std::array<std::uint64_t, kWords> words;
    for (std::size_t i = 0; i < kWords; ++i) words[i] = words_[i].load(std::memory_order_acquire);
    Value value;
    std::memcpy(static_cast<void*>(&value), words.data(), sizeof value);
    return value;
  }
  void write(const Value& value) {
    std::array<std::uint64_t, kWords> words{};
    std::memcpy(words.data(), &value, sizeof value);
    for (std::size_t i = 0; i < kWords; ++i) words_[i].store(words[i], std::memory_order_release);
  }

  /// It is odd during a change. A reader that acquires a word of that change also sees it so.
  std::atomic<std::uint64_t> version_{0};
  std::array<std::atomic<std::uint64_t>, kWords> words_;
};

}  // namespace annulus::dataplane
