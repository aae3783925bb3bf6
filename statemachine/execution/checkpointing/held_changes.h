// What tentative writes will add to the tails if they are committed. The effects of a write are
// read from the state, so they have to be captured before the next write runs.
#pragma once

#include <algorithm>
#include <cstdint>
#include <span>
#include <vector>

#include "statemachine/class_storage.h"

namespace annulus::statemachine {

class HeldChanges final : public EffectSink {
 public:
  struct Write {
    Command command;
    std::uint8_t service = 0;
    CommandStatus status{};
    bool has_effects = false;  // Otherwise the command itself is to be recorded.
    std::size_t first_effect = 0;
  };

  std::size_t count() const { return writes_.size(); }
  std::size_t bytes() const { return bytes_.size(); }
  const Write& operator[](std::size_t index) const { return writes_[index]; }

  /// The effects that follow belong to this write.
  void begin(Write write) {
    write.first_effect = effects_.size();
    writes_.push_back(write);
  }
  std::span<std::byte> add(std::uint32_t key_class, std::uint32_t size) override {
    return append(Kind::kEffect, key_class, size);
  }
  bool copy_instead(std::uint32_t key_class) override {
    append(Kind::kCopy, key_class, 0);
    return true;
  }
  bool add_write(std::uint32_t key_class, std::span<const std::byte> body) override {
    std::ranges::copy(body, append(Kind::kWrite, key_class, body.size()).begin());
    return true;
  }

  /// Repeats the calls that it got for one write.
  void replay_effects(std::size_t index, EffectSink& sink) const {
    const std::size_t end = index + 1 < count() ? writes_[index + 1].first_effect : effects_.size();
    for (std::size_t i = writes_[index].first_effect; i < end; ++i) {
      const Effect& effect = effects_[i];
      const auto held = std::span{bytes_}.subspan(effect.offset, effect.bytes);
      if (effect.kind == Kind::kCopy) {
        sink.copy_instead(effect.key_class);
      } else if (effect.kind == Kind::kWrite) {
        sink.add_write(effect.key_class, held);
      } else {
        const std::span<std::byte> room = sink.add(effect.key_class, effect.bytes);
        std::copy_n(held.begin(), room.size(), room.begin());
      }
    }
  }

  /// Drops the writes from `first` on.
  void drop(std::size_t first) {
    if (first == count()) return;
    effects_.resize(writes_[first].first_effect);
    writes_.resize(first);
    bytes_.resize(effects_.empty() ? 0 : effects_.back().offset + effects_.back().bytes);
    if (first == 0 && bytes_.capacity() > kRetainedBytes) bytes_.shrink_to_fit();
  }

 private:
  static constexpr std::size_t kRetainedBytes = 1U << 20U;

  enum class Kind : std::uint8_t { kEffect, kCopy, kWrite };
  struct Effect {
    Kind kind{};
    std::uint32_t key_class = 0;
    std::uint32_t bytes = 0;
    std::size_t offset = 0;
  };

  std::span<std::byte> append(Kind kind, std::uint32_t key_class, std::size_t size) {
    effects_.push_back({kind, key_class, static_cast<std::uint32_t>(size), bytes_.size()});
    bytes_.resize(bytes_.size() + size);
    return std::span{bytes_}.last(size);
  }

  std::vector<Write> writes_;
  std::vector<Effect> effects_;
  std::vector<std::byte> bytes_;
};

}  // namespace annulus::statemachine
