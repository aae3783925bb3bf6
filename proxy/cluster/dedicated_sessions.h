// Sessions for commands that have no deadline. They are opened on demand, and kept apart from the
// SessionPool, where one command that reaches its deadline delays the others. Each place has its
// own, so that a group of replicas that is down fills the windows of no other.
#pragma once

#include <cstdint>
#include <map>
#include <span>
#include <vector>

#include "statemachine/client.h"
#include "statemachine/partition_map.h"

namespace annulus::proxy {

class DedicatedSessions {
 public:
  struct Options {
    std::uint32_t sessions_max = 1;  // Only with 1 do commands keep their order in a failover.
    std::uint32_t window = 0;
    std::uint32_t reply_bytes = 0;  // The cluster reserves memory to keep replies up to this size.
  };
  struct Command {
    std::uint32_t place = 0;  // among partitions
    std::uint8_t flags = 0;
    std::uint32_t stream = 0;
    std::uint64_t tag = 0;
    std::span<const std::byte> body;
    std::uint8_t service = 0;  // 0 stands for the constructor's.
    std::uint16_t grant = 0;
    std::uint16_t kind = 0;  // by which the OverloadGate has admitted it, if it has
  };

  DedicatedSessions(statemachine::Client& client, std::uint8_t service, const Options& options)
      : client_(client), service_(service), options_(options) {}

  /// Returns kAccepted, kTooLarge, or kBusy if it is to be tried again.
  statemachine::SubmitOutcome submit(const Command& command, Nanos now);

  std::uint32_t place_of(std::span<const std::byte> body) const {
    return client_.place_of(service_, body);
  }
  bool is_down(std::uint32_t place) const { return client_.is_down(place); }

 private:
  statemachine::Client& client_;
  const std::uint8_t service_;
  const Options options_;
  std::map<std::uint32_t, std::vector<statemachine::SessionHandle>> by_place_;
  Nanos open_again_at_ = 0;
};

}  // namespace annulus::proxy
