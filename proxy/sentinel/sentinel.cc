#include "proxy/sentinel/sentinel.h"

#include <algorithm>
#include <vector>

#include "proxy/resp/string_writer.h"
#include "services/kv/kv_glob.h"

namespace annulus::proxy {
namespace {

constexpr std::string_view kSwitchChannel = "+switch-master";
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
  constexpr std::array kIds = {
      CommandId::kPing,          CommandId::kAuth,          CommandId::kHello,
      CommandId::kQuit,          CommandId::kClientId,      CommandId::kClientGetName,
      CommandId::kClientSetName, CommandId::kClientSetInfo, CommandId::kInfo};
  const CommandInfo* const command = find_command(arguments);
  const bool is_shared =
      command != nullptr && (std::ranges::count(kIds, command->id) != 0 ||
                             command->name == "role" || changes_subscriptions(*command));
  return is_shared ? command : nullptr;
}

}  // namespace

Sentinel::Sentinel(const SentinelOptions& options, consensus::PeerBeacons& beacons,
                   ThreadState& state, ConnectionTable& connections, ReplyQueue& replies)
    : options_(options),
      state_(state),
      connections_(connections),
      replies_(replies),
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

void Sentinel::poll(bool is_connected) {
  directory_.update(proxy_health(state_.shared) == Health::kReady);
  std::atomic<bool>& has_alternative = state_.shared.has_alternative;
  // Other threads read this line of memory for their commands, so it is rarely written.
  if (has_alternative.load(std::memory_order_relaxed) != beacons_.may_any_be_ready()) {
    has_alternative.store(beacons_.may_any_be_ready(), std::memory_order_relaxed);
  }
  while (const ProxyDirectory::Entry* const failed = directory_.take_failure(is_connected)) {
    publish_switch(failed->proxy, directory_.master()->proxy);
  }
}

void Sentinel::publish_switch(const AnnouncedProxy& from, const AnnouncedProxy& to) {
  state_.counters[ProxyCounter::kSwitchesPublished].add();
  std::string text = options_.master_name;
  for (const AnnouncedProxy* proxy : {&from, &to}) {
    text += " " + proxy->host + " " + std::to_string(proxy->redis_port);
  }
  for (const auto& [connection, subscribed] : subscriptions_) {
    std::string messages;
    StringWriter writer(messages, connection->resp3);
    if (subscribed.channels.contains(kSwitchChannel)) {
      writer.message({"message", kSwitchChannel, text});
    }
    for (const std::string& pattern : subscribed.patterns) {
      if (!statemachine::kv::matches_glob(pattern, kSwitchChannel)) continue;
      writer.message({"pmessage", pattern, kSwitchChannel, text});
    }
    if (!connection->closing) replies_.send(*connection, messages);
  }
}

}  // namespace annulus::proxy
