#include "proxy/sentinel/proxy_directory.h"

#include <algorithm>
#include <utility>

namespace annulus::proxy {

ProxyDirectory::ProxyDirectory(const SentinelOptions& options, consensus::PeerBeacons& beacons)
    : beacons_(beacons), entries_{{options.self}} {
  for (const AnnouncedProxy& other : options.others) {
    entries_.push_back({other});
    beacons.add_peer(other.member);
  }
}

void ProxyDirectory::update(bool is_ready) {
  beacons_.set_ready(is_ready);
  for (Entry& entry : entries_) {
    const bool is_self = &entry == &entries_.front();
    entry.is_ready = is_self ? is_ready : beacons_.is_ready(entry.proxy.member.id);
    entry.may_have_clients |= entry.is_ready;
  }
}

const ProxyDirectory::Entry* ProxyDirectory::take_failure(bool is_connected) {
  const Entry* const successor = master();
  if (successor == nullptr || (successor == &entries_.front() && !is_connected)) return nullptr;
  for (Entry& entry : entries_) {
    if (!entry.is_ready && std::exchange(entry.may_have_clients, false)) return &entry;
  }
  return nullptr;
}

const ProxyDirectory::Entry* ProxyDirectory::master() const {
  const auto found = std::ranges::find_if(entries_, &Entry::is_ready);
  return found == entries_.end() ? nullptr : &*found;
}

}  // namespace annulus::proxy
