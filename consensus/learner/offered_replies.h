// The long replies that a replica has offered to clients, until these have pulled them
// (long_reply_messages.h). The workers bound their memory. Pure; the network stage owns it.
#pragma once

#include <cstdint>
#include <vector>

#include "consensus/effects.h"
#include "consensus/wire/long_reply_messages.h"

namespace annulus::consensus {

class OfferedReplies {
 public:
  /// A reply that its client has not mentioned for so long is dropped.
  static constexpr Nanos kKeptFor = 2 * kSecond;

  /// Equal replies to one client share their memory.
  void add(const Endpoint& client, std::uint64_t ticket, std::uint32_t chunk_bytes, Slice reply,
           Nanos now);
  /// `effects` has room for Effects::kPerStepMax frames.
  void on_pull(const Endpoint& client, const ReplyPull& pull, Nanos now, Effects& effects);
  /// Returns when to be called again.
  Nanos expire(Nanos now) { return offers_.empty() ? kNever : drop_expired(now); }

  std::size_t size() const { return offers_.size(); }

 private:
  struct Offer {
    Endpoint client;
    std::uint64_t ticket = 0;
    std::uint32_t chunk_bytes = 0;
    std::uint32_t holders = 0;  // offers that the client has not released
    Nanos expires_at = 0;
    Slice reply;
  };

  std::vector<Offer>::iterator find(const Endpoint& client, std::uint64_t ticket);
  Nanos drop_expired(Nanos now);

  std::vector<Offer> offers_;
};

}  // namespace annulus::consensus
