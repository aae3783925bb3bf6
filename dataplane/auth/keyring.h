// The keys of a cluster's secret, their text in the secret file, and the place where the thread
// that reloads the file leaves them for the cores.
#pragma once

#include <atomic>
#include <cstdint>
#include <mutex>
#include <optional>
#include <string>
#include <string_view>

#include "dataplane/auth/cipher.h"

namespace annulus::dataplane::auth {

using Secret = std::array<std::byte, 32>;

/// Names a secret in packets and messages. It is a hash, so that it needs no coordination.
std::uint16_t key_id(const Secret& secret);
/// Four hexadecimal digits.
std::string key_name(std::uint16_t id);

/// Packets are sealed with `current`. During a rotation, `spare` is accepted as well.
struct Keyring {
  Secret current{};
  std::optional<Secret> spare = {};
  bool spare_is_previous = false;  // Otherwise it is the next key.

  bool operator==(const Keyring&) const = default;
};

/// Reads lines of the form "current|next|previous HEX", and comments. Errors never quote the text.
Result<Keyring> parse_keyring(std::string_view text);
std::string format_keyring(const Keyring& keyring);
/// "current key 3fa2, next key 91c0"
std::string describe(const Keyring& keyring);

/// One thread stores, and any thread loads.
class SharedKeyring {
 public:
  explicit SharedKeyring(const Keyring& keyring) : keyring_(keyring) {}

  /// Changes with each store(), and is never 0. It is cheap enough to read for every burst.
  std::uint32_t generation() const { return generation_.load(std::memory_order_relaxed); }
  Keyring load() const {
    const std::lock_guard lock(mutex_);
    return keyring_;
  }
  void store(const Keyring& keyring) {
    const std::lock_guard lock(mutex_);
    keyring_ = keyring;
    generation_.fetch_add(1, std::memory_order_relaxed);
  }

 private:
  mutable std::mutex mutex_;
  Keyring keyring_;
  std::atomic<std::uint32_t> generation_{1};  // Only a hint to call load(), which takes the mutex.
};

}  // namespace annulus::dataplane::auth
