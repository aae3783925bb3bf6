// Turns the changes of a ProxyDirectory into the messages that a Sentinel of Redis would publish.
#pragma once

#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "proxy/features/sentinel/proxy_directory.h"

namespace annulus::proxy {

constexpr std::string_view kSwitchChannel = "+switch-master";

class SentinelEvents {
 public:
  struct Event {
    std::string_view channel;
    std::string text;
    bool follows_outage = false;  // Clients may have been searching for a master until now.
  };

  /// Both outlive it.
  SentinelEvents(const SentinelOptions& options, const ProxyDirectory& directory)
      : options_(options), directory_(directory) {
    for (const Entry& entry : directory.all()) announced_[&entry] = {};
  }

  /// Returns what has happened since the last call. `is_connected` says that the acceptors have
  /// answered just now.
  std::vector<Event> take(bool is_connected);

 private:
  using Entry = ProxyDirectory::Entry;
  struct Announced {
    bool is_up = false;
    bool may_have_clients = false;  // It has been up since the last switch away from it.
  };

  std::string describe(const Entry& entry, const Entry& master) const;
  void add_switch(const Entry& from, const Entry& to, std::vector<Event>& events) const;

  const SentinelOptions& options_;
  const ProxyDirectory& directory_;
  std::map<const Entry*, Announced> announced_;
  const Entry* master_ = nullptr;  // the last one that was named
};

}  // namespace annulus::proxy
