// What a proxy needs to know to answer as a Redis Sentinel.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "consensus/ring.h"

namespace annulus::proxy {

/// A proxy with a Sentinel port.
struct AnnouncedProxy {
  bool operator==(const AnnouncedProxy&) const = default;
  std::string redis_address(char separator) const {
    return host + separator + std::to_string(redis_port);
  }

  consensus::Member member;  // Its beacons come from there.
  std::string host;          // Clients reach both of its ports at this name or address.
  std::uint16_t redis_port = 0;
  std::uint16_t sentinel_port = 0;
  /// Both ports listen at this address or host id, which the beacons do not use. It is 0 if there
  /// is none.
  std::uint32_t probe_address = 0;
  /// Its server's acceptor, or else its replica, has this port at the address of `member`. It is 0
  /// if there is none.
  std::uint16_t member_port = 0;
};

struct SentinelOptions {
  std::string address = "127.0.0.1";
  std::string password;            // If it is empty, anybody may ask.
  std::string password_file = {};  // If one is named, the proxy follows its changes.
  std::string master_name = "annulus";
  /// The proxy listens at `self.sentinel_port`. If that is 0, it chooses a free port.
  AnnouncedProxy self;
  std::vector<AnnouncedProxy> others;
  bool spreads_clients = false;        // Each Sentinel prefers its own proxy.
  bool reports_replicas = false;       // The proxies other than the master report that role.
  std::uint32_t clients_max = 10'000;  // of the Sentinel port
};

}  // namespace annulus::proxy
