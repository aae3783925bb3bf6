// A client with a cache that only invalidations empty. It also reads the keys that it has cached.
// If a value differs, the invalidation must arrive before the reply to a PING that it then sends.
#pragma once

#include <deque>
#include <map>

#include "tests/chaos/codec.h"
#include "tests/chaos/network.h"

namespace annulus::chaos {

class CachingClient {
 public:
  enum class Mode : std::uint8_t { kDefault, kOptIn, kBroadcast, kCount };

  /// It ignores every `drop_period`th invalidation, unless that is 0.
  CachingClient(const Network& network, std::uint32_t server, Mode mode, std::uint32_t drop_period)
      : network_(network), server_(server), mode_(mode), drop_period_(drop_period) {}

  /// Reads a key, unless it is busy.
  void read(const Key& key);
  /// Has poll() read every cached key again.
  void check_all();
  void poll();
  bool is_idle() const { return pending_.empty() && unchecked_.empty(); }

  /// Describes the first stale value, or is empty.
  const std::string& failure() const { return failure_; }
  std::uint64_t confirmed() const { return confirmed_; }

 private:
  enum class Purpose : std::uint8_t { kSetup, kIgnored, kRead, kPing };
  struct Pending {
    Purpose purpose{};
    Key key{};
    std::uint64_t serial = 0;  // of the entry that must be gone after a PING
  };
  struct Entry {
    Key key;
    std::string reply;
    std::uint64_t serial = 0;
  };

  bool has_room() const { return link_ && pending_.size() < 64; }
  void open();
  void send(const std::string& command, const Pending& pending);
  void on_invalidation(const Reply& keys);
  /// Returns false if the connection is of no use.
  bool on_reply(const Pending& pending, const Reply& reply, std::string_view bytes);

  const Network& network_;
  const std::uint32_t server_;
  const Mode mode_;
  const std::uint32_t drop_period_;
  std::optional<tools::RedisLink> link_;
  Nanos connect_at_ = 0;
  std::string output_;
  std::string input_;
  std::deque<Pending> pending_;
  std::map<std::string, Entry> cache_;
  std::vector<Key> unchecked_;
  std::uint64_t serial_next_ = 1;
  std::uint64_t invalidations_ = 0;
  std::uint64_t confirmed_ = 0;  // reads that have found the cached value
  std::string failure_;
};

}  // namespace annulus::chaos
