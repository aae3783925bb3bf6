// The names and current IPv4 addresses behind the host ids of this process. The resolver's threads
// write the addresses, and polling cores read them without a lock. Entries are never removed.
#pragma once

#include <array>
#include <atomic>
#include <cstdint>
#include <mutex>
#include <span>
#include <string>
#include <string_view>

#include "dataplane/result.h"

namespace annulus::dataplane {

struct NamedHost {
  /// It is empty for a member that the file does not list, until a peer has supplied the name.
  std::string_view name() const { return has_name ? text : std::string_view(); }

  std::uint32_t id = 0;
  std::string text;
  std::atomic<bool> has_name = false;  // HostTable::add_name() publishes `text` to name() with it.

  // These publish no other data. The resolver and HostTransport pair their loads and stores.
  std::atomic<std::uint32_t> address = 0;     // It is 0 while none is known.
  std::atomic<std::uint32_t> heard_from = 0;  // The latest source that differed from `address`.
  std::atomic<bool> resolves = false;         // The latest lookup has succeeded.
  std::atomic<bool> is_used = false;          // `address` was read since the latest lookup.
  std::atomic<bool> is_watched = false;       // The resolver has started its thread.
};

class HostTable {
 public:
  static constexpr std::size_t kHostsMax = 256;

  static HostTable& instance();

  std::span<NamedHost> hosts() { return {hosts_.data(), count_}; }
  NamedHost* find(std::uint32_t id) {
    for (NamedHost& host : hosts()) {
      if (host.id == id) return &host;
    }
    return nullptr;
  }
  /// Returns null if the table is full. It locks only to add an entry.
  NamedHost* find_or_add(std::uint32_t id);
  /// Returns the id. It fails if another name has the same id, or if the table is full.
  Result<std::uint32_t> add_name(const std::string& name);

 private:
  std::mutex mutex_;
  std::atomic<std::size_t> count_ = 0;  // find_or_add() publishes an entry to hosts() with it.
  std::array<NamedHost, kHostsMax> hosts_;
};

}  // namespace annulus::dataplane
