// Decides which authentic datagrams are new. docs/internals/authentication.md has the argument.
//
// A tag shows who sealed a datagram, but not when. A sender is therefore admitted only when it has
// echoed this receiver's salt and clock, and only from a datagram on that it sealed after the
// receiver last forgot anything. Its first datagrams wait here for that round trip.
#pragma once

#include <cstdint>
#include <vector>

#include "dataplane/auth/sealer.h"
#include "dataplane/auth/sender_table.h"

namespace annulus::dataplane::auth {

/// What the envelope of a verified datagram said.
struct Origin {
  SenderName sender;
  std::uint64_t number = 0;
  bool multicast = false;
};

class Admission {
 public:
  static constexpr std::size_t kWaitingMax = 64;
  static constexpr Nanos kWaitMax = Sealer::kMarkEvery;

  /// Datagrams that have waited and are new are appended to `released`. The references must outlive
  /// this object.
  Admission(Sealer& sealer, std::uint32_t senders_max, std::vector<RxFrame>& released,
            AuthCounters& counters);

  /// Must be called before the datagrams of each turn. It drops those that have waited too long.
  void begin_turn(Nanos now);
  /// When begin_turn() next has work.
  Nanos deadline() const { return waiting_.empty() ? kNever : waiting_.front().since + kWaitMax; }

  Sender* find(const SenderName& name) { return senders_.find(name); }
  void prefetch(std::span<const RxFrame> datagrams) const { senders_.prefetch(datagrams); }
  /// `sender` is what find() returned. Returns true if the datagram may be used now. Otherwise it
  /// has been counted as dropped, or has been taken over to wait.
  bool on_datagram(Sender* sender, const Origin& origin, RxFrame& datagram, Nanos now);
  void on_challenge(Sender* sender, const Origin& origin, const Challenge& challenge, Nanos now);

  std::size_t waiting() const { return waiting_.size(); }

 private:
  struct Waiting {
    Origin origin;
    RxFrame datagram;
    Nanos since = 0;
    bool asked = false;  // A challenge was sent when it arrived.
  };

  bool accept(Sender& sender, const Origin& origin, Nanos now);
  void hold(const Origin& origin, RxFrame& datagram, Nanos now);
  void release(Sender& sender, Nanos now);
  void drop_oldest();
  void send(const Endpoint& to, bool asks, const Origin* asker, const Challenge* question,
            Nanos now);

  Sealer& sealer_;
  std::vector<RxFrame>& released_;
  AuthCounters& counters_;
  SenderTable senders_;
  std::vector<Waiting> waiting_;  // Oldest first.
  bool started_ = false;
};

}  // namespace annulus::dataplane::auth
