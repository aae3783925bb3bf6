// The senders that have answered a challenge, one for each address, with their keys and replay
// windows. It also knows how far back its memory is complete.
#pragma once

#include <array>
#include <cstdint>

#include "dataplane/auth/auth_counters.h"
#include "dataplane/auth/key_schedule.h"
#include "dataplane/auth/replay_window.h"
#include "dataplane/endpoint_table.h"

namespace annulus::dataplane::auth {

struct Sender {
  std::array<DerivedKey, KeySchedule::kSlots> keys;
  SenderName name;
  Nanos heard_at = 0;
  // Multicasts may wait in another queue than unicasts, and fall far behind them.
  ReplayWindow unicast;
  ReplayWindow multicast;

  /// Whether the datagram is new.
  bool accept(std::uint64_t number, bool is_multicast, Nanos now) {
    if (!(is_multicast ? multicast : unicast).accept(number)) return false;
    heard_at = now;
    return true;
  }
};

class SenderTable {
 public:
  SenderTable(std::uint32_t senders_max, AuthCounters& counters)
      : senders_max_(senders_max), counters_(counters) {}

  /// Null unless this start of the sender has been admitted.
  Sender* find(const SenderName& name);
  /// Starts to load the senders of a burst, so that their cache misses overlap.
  void prefetch(std::span<const RxFrame> datagrams) const;
  /// Admits the sender's datagrams from `first_number` on. It replaces an earlier start at the same
  /// address or, if the table is full, the sender that has been silent for longest.
  Sender& admit(const SenderName& name, std::uint64_t first_number, Nanos now);

  /// Every datagram that was accepted after this time is still in a replay window, or behind one.
  Nanos complete_after() const { return complete_after_; }
  void forget_until(Nanos time) { complete_after_ = std::max(complete_after_, time); }

 private:
  void forget(const Sender& sender);

  const std::uint32_t senders_max_;
  AuthCounters& counters_;
  EndpointTable<Sender> senders_;
  Nanos complete_after_ = INT64_MIN;
};

}  // namespace annulus::dataplane::auth
