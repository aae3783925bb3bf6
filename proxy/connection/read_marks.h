// The keys that a connection's unanswered reads touch. If one replica is slow, another may answer a
// read later, from its state at that time. The connection's writes to these keys must therefore
// wait, or the read could see them.
#pragma once

#include <array>
#include <cstdint>
#include <string_view>

#include "dataplane/hash.h"
#include "proxy/commands/command_table.h"

namespace annulus::proxy {

/// It is a bitmap of hashes, so a false match costs a needless wait. A null command stands for one
/// that may touch any key.
class ReadMarks {
 public:
  bool any() const { return any_; }
  void add(const CommandInfo* command, redis::Arguments arguments) {
    if (!names_its_keys(command, arguments)) {
      any_ = all_ = true;
      return;
    }
    redis::for_each_key(*command, arguments, [this](const redis::Key& key) {
      const std::uint32_t bit = bit_of(key.name);
      words_[bit / 64] |= std::uint64_t{1} << (bit % 64);
      any_ = true;
    });
  }
  /// It requires any().
  bool overlaps(const CommandInfo* command, redis::Arguments arguments) const {
    if (!names_its_keys(command, arguments)) return true;
    bool is_read = false;
    redis::for_each_key(*command, arguments, [&](const redis::Key& key) {
      const std::uint32_t bit = bit_of(key.name);
      is_read = is_read || all_ || (words_[bit / 64] >> (bit % 64) & 1) != 0;
    });
    return is_read;
  }
  void clear() {
    if (any_) *this = {};
  }

 private:
  static constexpr std::uint32_t kBits = 4'096;
  static std::uint32_t bit_of(std::string_view key) {
    return static_cast<std::uint32_t>(dataplane::hash_bytes(std::as_bytes(std::span{key})) % kBits);
  }
  static bool names_its_keys(const CommandInfo* command, redis::Arguments arguments) {
    return command != nullptr && !command->may_touch_any_key(arguments) &&
           (command->keys.first != 0 || command->find_keys != nullptr);
  }

  std::array<std::uint64_t, kBits / 64> words_{};
  bool any_ = false;
  bool all_ = false;
};

}  // namespace annulus::proxy
