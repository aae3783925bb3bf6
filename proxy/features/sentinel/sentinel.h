// Serves the connections of a proxy's Sentinel port, which all stay on the first thread. It needs
// no answer from the cluster. Its subscriptions are its own, and have nothing to do with those of
// the Redis port.
#pragma once

#include <array>
#include <functional>
#include <map>
#include <optional>
#include <set>
#include <string>

#include "proxy/connections/reply_queue.h"
#include "proxy/features/administration/local_commands.h"
#include "proxy/features/sentinel/peer_probes.h"
#include "proxy/features/sentinel/sentinel_events.h"
#include "proxy/features/sentinel/sentinel_queries.h"

namespace annulus::proxy {

class Sentinel {
 public:
  /// `options` and `beacons` outlive it.
  Sentinel(const SentinelOptions& options, PeerBeacons& beacons, ThreadState& state,
           ConnectionTable& connections, ReplyQueue& replies, LocalCommands& local);

  void execute(Connection& connection, redis::Arguments arguments, Nanos now);
  /// Follows the other proxies, and announces changes. `is_connected` says that the acceptors have
  /// answered just now.
  void poll(bool is_connected, Nanos now);
  Nanos deadline(Nanos now) const { return beacons_.has_unsent() ? now : kNever; }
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
  void check_client_network();
  void update_role(Nanos now);
  void publish_events(bool is_connected, Nanos now);
  void publish_delayed_switch();
  void publish(const SentinelEvents::Event& event, Nanos happened_at);

  const SentinelOptions& options_;
  ThreadState& state_;
  ConnectionTable& connections_;
  ReplyQueue& replies_;
  LocalCommands& local_;
  const PeerBeacons& beacons_;
  ProxyDirectory directory_;
  SentinelQueries queries_{options_, directory_};
  SentinelEvents events_{options_, directory_};
  PeerProbes probes_{options_, beacons_};
  std::uint64_t probed_round_ = 0;
  ClientNetwork client_network_;
  ReportedRole role_;  // update_role() reuses its memory.
  bool is_full_ = false;
  std::optional<SentinelEvents::Event> delayed_switch_;
  Nanos switched_at_ = 0;
  std::map<Connection*, Subscriptions> subscriptions_;  // None of them is empty.
};

}  // namespace annulus::proxy
