// Serves the connections of a proxy's Sentinel port, which all stay on the first thread. It needs
// no answer from the cluster. Its subscriptions are its own, and have nothing to do with those of
// the Redis port. The only channel with messages is +switch-master.
#pragma once

#include <array>
#include <functional>
#include <map>
#include <set>
#include <string>

#include "proxy/commands/local_commands.h"
#include "proxy/connection/reply_queue.h"
#include "proxy/sentinel/sentinel_queries.h"

namespace annulus::proxy {

class Sentinel {
 public:
  /// `options` and `beacons` outlive it.
  Sentinel(const SentinelOptions& options, consensus::PeerBeacons& beacons, ThreadState& state,
           ConnectionTable& connections, ReplyQueue& replies);

  void execute(Connection& connection, redis::Arguments arguments, Nanos now);
  /// Announces failures. See ProxyDirectory::take_failure() for `is_connected`.
  void poll(bool is_connected);
  /// The connection is being freed.
  void forget(Connection& connection) { subscriptions_.erase(&connection); }

 private:
  using Names = std::set<std::string, std::less<>>;
  struct Subscriptions {
    std::size_t size() const { return channels.size() + patterns.size(); }
    Names channels;
    Names patterns;
  };

  void answer(Connection& connection, const CommandInfo* command, redis::Arguments arguments,
              Nanos now, RespWriter& writer);
  void change_subscriptions(Connection& connection, const CommandInfo& command,
                            redis::Arguments names, RespWriter& writer);
  void publish_switch(const AnnouncedProxy& from, const AnnouncedProxy& to);

  const SentinelOptions& options_;
  ThreadState& state_;
  ConnectionTable& connections_;
  ReplyQueue& replies_;
  const consensus::PeerBeacons& beacons_;
  ProxyDirectory directory_;
  const SentinelQueries queries_{directory_, options_.master_name};
  LocalCommands local_{state_};
  std::map<Connection*, Subscriptions> subscriptions_;  // None of them is empty.
};

}  // namespace annulus::proxy
