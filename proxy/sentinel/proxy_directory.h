// Knows which of the proxies with a Sentinel port are ready, chooses the one that this Sentinel
// names as the master, and decides when clients must be told that another one has failed. Every
// ready proxy takes writes, so the Sentinels need not agree. It belongs to the first thread.
#pragma once

#include <optional>
#include <span>
#include <vector>

#include "consensus/proposer/peer_beacons.h"
#include "proxy/sentinel/sentinel_options.h"

namespace annulus::proxy {

class ProxyDirectory {
 public:
  struct Entry {
    AnnouncedProxy proxy;
    bool is_ready = false;
    bool may_have_clients = false;  // It has been ready since its last failure was announced.
  };

  /// `beacons` outlives it.
  ProxyDirectory(const SentinelOptions& options, consensus::PeerBeacons& beacons);

  /// Takes this proxy's state, and the latest beacons of the others.
  void update(bool is_ready);
  /// Returns a proxy whose failure is to be announced now, and only once. `is_connected` says that
  /// this proxy has just heard the cluster. Without that, it may be the one that is cut off.
  const Entry* take_failure(bool is_connected);

  /// Returns this proxy if it is ready, and otherwise another ready one, or null.
  const Entry* master() const;
  /// This proxy is the first.
  std::span<const Entry> all() const { return entries_; }

 private:
  consensus::PeerBeacons& beacons_;
  std::vector<Entry> entries_;
};

}  // namespace annulus::proxy
