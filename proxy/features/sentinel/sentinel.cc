#include "proxy/features/sentinel/sentinel.h"

#include <algorithm>
#include <cstdio>
#include <utility>
#include <vector>

#include "proxy/connections/thread_pause.h"
#include "proxy/protocol/resp/string_writer.h"
#include "services/kv/kv_glob.h"

namespace annulus::proxy {
namespace {

/// ioredis never connects again if +switch-master arrives while it asks for the master, which it
/// keeps doing once its connection has broken. After an outage the message therefore waits until
/// such clients have found the new master, including those that a cut-off proxy is about to close.
constexpr Nanos kSwitchDelay = 450 * kMillisecond;
// Redis's Sentinel has about 40 channels, and all of their names are short.
constexpr std::size_t kSentinelSubscriptionsMax = 128;
constexpr std::size_t kSentinelChannelBytesMax = 128;

bool changes_subscriptions(const CommandInfo& command) {
  constexpr std::array<std::string_view, 4> kNames = {"subscribe", "psubscribe", "unsubscribe",
                                                      "punsubscribe"};
  return std::ranges::count(kNames, command.name) != 0;
}

/// Returns the row of a command that this port shares with the Redis port, or null.
const CommandInfo* find_shared_command(redis::Arguments arguments) {
  constexpr std::array kIds = {CommandId::kPing,
                               CommandId::kAuth,
                               CommandId::kHello,
                               CommandId::kQuit,
                               CommandId::kClientId,
                               CommandId::kClientGetName,
                               CommandId::kClientSetName,
                               CommandId::kClientSetInfo,
                               CommandId::kInfo,
                               CommandId::kClientTracking,
                               CommandId::kClientTrackingInfo,
                               CommandId::kClientCaching,
                               CommandId::kClientGetRedir};
  const CommandInfo* const command = find_command(arguments);
  const bool is_shared =
      command != nullptr && (std::ranges::count(kIds, command->id) != 0 ||
                             command->name == "role" || changes_subscriptions(*command));
  return is_shared ? command : nullptr;
}

/// Moving the master disturbs all clients, so it takes a user of the Redis port who may pause them.
/// The user is looked up again, because a change of the users leaves this port's connections open.
std::string_view failover_refusal(const ClusterSettings& settings, const Connection& connection) {
  if (!settings.is_known) {
    return "LOADING the proxy has not read the users from the cluster yet; ask another Sentinel";
  }
  const std::shared_ptr<const User> user = settings.find_user(connection.user_name());
  const bool is_logged_in =
      user != nullptr &&
      (connection.user != nullptr ? user->id == connection.user->id : user->is_open());
  if (!is_logged_in) {
    return "NOAUTH SENTINEL FAILOVER needs the password of the Redis port; send AUTH first";
  }
  constexpr std::array<std::string_view, 3> kPause = {"client", "pause", "0"};
  if (!user->permissions.check(*find_command(kPause), kPause)) return {};
  return "NOPERM SENTINEL FAILOVER needs a user who may run 'client|pause'";
}

}  // namespace

Sentinel::Sentinel(const SentinelOptions& options, PeerBeacons& beacons, ThreadState& state,
                   ConnectionTable& connections, ReplyQueue& replies, LocalCommands& local)
    : options_(options),
      state_(state),
      connections_(connections),
      replies_(replies),
      local_(local),
      beacons_(beacons),
      directory_(options, beacons) {}

void Sentinel::execute(Connection& connection, redis::Arguments arguments, Nanos now) {
  const CommandInfo* const command = find_shared_command(arguments);
  if (command == nullptr && !equals_ignoring_case(arguments[0], "SENTINEL")) {
    if (is_http(arguments[0])) return connections_.abort(connection, ProxyCounter::kCloseHttp);
    return replies_.answer_error(connection, unknown_command_error(arguments));
  }
  if (command != nullptr && !command->accepts(arguments.size())) {
    return replies_.answer_error(connection, arity_error(command->name));
  }
  const bool needs_login = command == nullptr || !command->has(redis::kNoAuth);
  if (needs_login && !options_.password.empty() && connection.user == nullptr) {
    return replies_.answer_error(connection, kAuthenticationRequired);
  }
  if (command != nullptr) connection.last_command = command;
  const bool is_failover =
      command == nullptr && arguments.size() > 1 && equals_ignoring_case(arguments[1], "FAILOVER");
  // A password of the port's own has been checked above.
  if (is_failover && options_.password.empty()) {
    const std::string_view error = failover_refusal(*state_.shared.cluster_settings, connection);
    if (!error.empty()) return replies_.answer_error(connection, error);
  }
  replies_.answer(connection,
                  [&](RespWriter& writer) { answer(connection, command, arguments, now, writer); });
}

/// `command` is null for SENTINEL.
void Sentinel::answer(Connection& connection, const CommandInfo* command,
                      redis::Arguments arguments, Nanos now, RespWriter& writer) {
  const CommandId id = command != nullptr ? command->id : CommandId::kNone;
  if (id == CommandId::kQuit) {
    connections_.close_after_replies(connection, ProxyCounter::kCloseQuit);
    return writer.ok();
  }
  if (command != nullptr && changes_subscriptions(*command)) {
    return change_subscriptions(connection, *command, arguments.subspan(1), writer);
  }
  if (!connection.resp3 && subscriptions_.contains(&connection)) {
    if (id == CommandId::kPing) return ping_as_subscriber(arguments, writer);
    return writer.error(subscriber_mode_error(command != nullptr ? command->name : "sentinel"));
  }
  if (command == nullptr) return queries_.answer(arguments, writer);
  if (id == CommandId::kInfo) return queries_.write_info(writer);
  if (command->name == "role") return queries_.write_role(writer);
  local_.execute(*command, arguments, connection, now, writer);
}

void Sentinel::change_subscriptions(Connection& connection, const CommandInfo& command,
                                    redis::Arguments names, RespWriter& writer) {
  Subscriptions& all = subscriptions_[&connection];
  Names& own = command.name.starts_with('p') ? all.patterns : all.channels;
  const bool adds = command.id == CommandId::kSubscribe;
  const auto confirm = [&](const std::string* name) {
    writer.push(3);
    writer.bulk(command.name);
    name != nullptr ? writer.bulk(*name) : writer.null();
    writer.count(all.size());
  };
  const auto is_long = [](std::string_view name) { return name.size() > kSentinelChannelBytesMax; };
  if (adds && (all.size() + names.size() > kSentinelSubscriptionsMax ||
               std::ranges::any_of(names, is_long))) {
    writer.error("ERR a client of the Sentinel port may have 128 subscriptions of 128 bytes each");
  } else {
    std::vector<std::string> changed(names.begin(), names.end());
    if (changed.empty()) changed.assign(own.begin(), own.end());
    if (changed.empty()) confirm(nullptr);
    for (const std::string& name : changed) {
      adds ? void(own.insert(name)) : void(own.erase(name));
      confirm(&name);
    }
  }
  if (all.size() == 0) forget(connection);
}

void Sentinel::poll(bool is_connected, Nanos now) {
  SharedState& shared = state_.shared;
  // Without a margin, proxies near their limits would pass the master on with every connection.
  is_full_ = shared.room_for_clients(false) <= (is_full_ ? shared.settings.clients_max() / 10 : 0);
  const Health health = proxy_health(shared);
  if (std::exchange(probed_round_, beacons_.round()) != beacons_.round()) check_client_network();
  if (!directory_.update({health, is_connected, is_full_, client_network_.is_lost()})) return;
  const bool has_alternative = directory_.may_peer_be_ready();
  shared.has_alternative.store(has_alternative, std::memory_order_relaxed);
  shared.is_named_by_peer.store(directory_.is_named_by_peer(), std::memory_order_relaxed);
  shared.is_master.store(directory_.master() == &directory_.self(), std::memory_order_relaxed);
  // Lettuce asks the next Sentinel only if it cannot connect to this one.
  state_.closes_sentinel_port =
      health >= Health::kStalled && has_alternative && directory_.master() == nullptr;
  if (options_.reports_replicas) update_role(now);
  publish_events(is_connected, now);
}

void Sentinel::check_client_network() {
  for (const ProxyDirectory::Entry& entry : directory_.all()) probes_.add_target(entry.proxy);
  const bool is_master = &directory_.shown_master() == &directory_.self();
  if (!client_network_.on_round(probes_.next_round(), is_master)) return;
  const std::string address = state_.shared.listen_address();
  if (client_network_.is_lost()) {
    std::fprintf(stderr,
                 "warning: the proxy at %s has lost the clients' network: it reaches no other "
                 "Sentinel port, so Sentinels prefer other proxies; check its link and firewalls\n",
                 address.c_str());
  } else {
    std::fprintf(stderr, "the proxy at %s is back on the clients' network\n", address.c_str());
  }
}

void Sentinel::update_role(Nanos now) {
  const ProxyDirectory::Entry* const master = directory_.master();
  role_.is_master = master == &directory_.self();
  role_.master = master == nullptr || role_.is_master ? nullptr : &master->proxy;
  role_.replicas.clear();
  for (const ProxyDirectory::Entry& entry : directory_.all()) {
    if (role_.is_master && &entry != master && entry.is_up) role_.replicas.push_back(&entry.proxy);
  }
  if (role_ == state_.shared.role_while_ready) return;
  const ThreadPause pause(connections_, now);
  state_.shared.role_while_ready = role_;
}

void Sentinel::publish_events(bool is_connected, Nanos now) {
  if (now >= switched_at_ + kSwitchDelay) publish_delayed_switch();
  for (const SentinelEvents::Event& event : events_.take(is_connected)) {
    if (event.channel == kSwitchChannel) {
      publish_delayed_switch();  // Clients take the last switch for the present one.
      switched_at_ = now;
      state_.counters[ProxyCounter::kSwitchesPublished].add();
      std::fprintf(stderr, "the proxy at %s announces +switch-master %s\n",
                   state_.shared.listen_address().c_str(), event.text.c_str());
    }
    if (event.follows_outage) {
      delayed_switch_ = event;
    } else {
      publish(event, now);
    }
  }
}

void Sentinel::publish_delayed_switch() {
  if (delayed_switch_) publish(*delayed_switch_, switched_at_);
  delayed_switch_.reset();
}

void Sentinel::publish(const SentinelEvents::Event& event, Nanos happened_at) {
  for (const auto& [connection, subscribed] : subscriptions_) {
    if (connection->opened_at > happened_at) continue;
    std::string messages;
    StringWriter writer(messages, connection->resp3);
    if (subscribed.channels.contains(event.channel)) {
      writer.message({"message", event.channel, event.text});
    }
    for (const std::string& pattern : subscribed.patterns) {
      if (!statemachine::kv::matches_glob(pattern, event.channel)) continue;
      writer.message({"pmessage", pattern, event.channel, event.text});
    }
    if (!connection->closing) replies_.send(*connection, messages);
  }
}

}  // namespace annulus::proxy
