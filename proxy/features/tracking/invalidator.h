// Decides which of one thread's clients must drop which keys. It compares the instance of each
// change with that of each read, so it does not matter which of the two it hears of first, or
// which replicas have reported them. Tracking owns it.
#pragma once

#include <cstdint>
#include <map>
#include <unordered_map>
#include <vector>

#include "proxy/connections/tracker.h"
#include "proxy/features/tracking/change_feed.h"
#include "proxy/features/tracking/invalidation_sender.h"
#include "proxy/features/tracking/tracking_table.h"

namespace annulus::proxy {

class Invalidator {
 public:
  Invalidator(const ThreadState& state, const ChangeFeed& feed, InvalidationSender& sender)
      : state_(state), feed_(feed), sender_(sender) {}

  const TrackingTable& table() const { return table_; }
  std::size_t clients() const { return clients_.size(); }
  /// Call it whenever the connection's tracker has got new options.
  void update_client(Connection& connection);
  void remove_client(const Connection& connection);

  /// The reply with these keys has just been written. It reflects all instances up to `as_of`, and
  /// its command was sent when the feed had ended `rounds_before` rounds.
  void on_read(Connection& connection, const statemachine::kv::ReadKeys& keys, std::uint64_t as_of,
               std::uint64_t rounds_before);
  /// A client with NOLOOP has made this write, which that round reports at the latest.
  void on_own_write(const Connection& connection, std::uint64_t write_id, std::uint64_t round);
  void apply(const ChangeFeed::Round& round);
  /// Invalidates some keys if the table is above its limits. Returns true if it has more to do.
  bool trim();

 private:
  struct OwnWrite {
    std::uint64_t reader;
    std::uint64_t round;
  };
  /// The last change of any name with a certain hash.
  struct LastChange {
    std::uint64_t instance = 0;
    std::uint64_t round = 0;
  };

  void apply_instance(std::span<const KeyChange> changes);
  void invalidate(std::string_view name, std::uint64_t instance, std::uint64_t kept_reader);
  LastChange& last_change_of(std::string_view name);

  const ThreadState& state_;
  const ChangeFeed& feed_;
  InvalidationSender& sender_;
  TrackingTable table_;
  std::unordered_map<std::uint64_t, Connection*> clients_;  // by reader
  std::map<std::uint64_t, OwnWrite> own_writes_;            // by write id
  std::vector<LastChange> last_changes_;
  std::size_t keys_added_ = 0;  // since the last trim()
};

}  // namespace annulus::proxy
