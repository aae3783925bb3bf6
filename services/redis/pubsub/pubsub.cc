// The pub/sub commands: those that replicas execute on a hub (pubsub_hub.h), and the rows of those
// that proxies implement.
#include <array>
#include <optional>
#include <string>

#include "services/kv/kv_glob.h"
#include "services/kv/work_meter.h"
#include "services/redis/call.h"
#include "services/redis/command_id.h"
#include "services/redis/executor.h"
#include "services/redis/families.h"
#include "services/redis/pubsub/pubsub_hub.h"
#include "statemachine/execution/outputs/output_writer.h"

namespace annulus::statemachine::kv::redis {
namespace {

constexpr std::size_t kMessageBytesMaxAtLevel2 = std::size_t{1} << 20U;

Key hub_in(std::uint32_t key_class) {
  return {kInternalSpace, hub_key(static_cast<std::uint8_t>(key_class))};
}

/// A native client can have stored a string under the key. A write replaces that. A read, which
/// only one replica executes, must not: it gets nothing, and has replied with an error.
std::optional<PubsubHub> open_hub(Call& call, const Key& key) {
  Collection* items = call.keys().open(key, KvType::kHash);
  if (items == nullptr && !call.command().has(kWrites)) {
    call.error("ERR a native client has overwritten the pub/sub hub; any PUBLISH repairs it");
    return std::nullopt;
  }
  if (items == nullptr) items = &call.keys().overwrite(key, KvType::kHash);
  return PubsubHub(*items, call.keys().now(), call.executor().rules());
}

/// Clients' commands use the hub in class 0, except in a script whose replica does not hold that.
std::optional<PubsubHub> open_nearest_hub(Call& call) {
  const bool has_first = call.keys().may_access(hub_in(0));
  return open_hub(call, hub_in(has_first ? 0 : call.keys().home_class()));
}

void find_first_hub(Arguments /*arguments*/, std::vector<Key>& keys) { keys.push_back(hub_in(0)); }

/// The entry of a hub may be rounded up when it grows.
std::uint32_t message_growth(Arguments arguments) {
  return static_cast<std::uint32_t>(arguments[1].size() + arguments[2].size()) +
         2 * PubsubHub::kItemOverhead;
}

/// A long message reserves its memory when it is executed, because level 2 must refuse it for its
/// length even in a full store, and the level is not known here.
std::uint32_t publish_growth(Arguments arguments) {
  if (arguments[1].size() > kChannelBytesMax) return 0;
  return arguments[2].size() > kMessageBytesMaxAtLevel2 ? kUnboundedGrowth
                                                        : message_growth(arguments);
}

void publish_as_output(Call& call, ChannelKind kind) {
  const std::uint64_t receivers = open_nearest_hub(call)->count_receivers(kind, call[1]);
  call.reply().count(receivers);
  if (receivers == 0) return;
  call.executor().charge_message(message_growth(call.arguments()));
  count_work(kDeliveryWork + call[1].size() + call[2].size());
  if (OutputWriter* const outputs = call.keys().owner().outputs) {
    const HubOutput head{kind, static_cast<std::uint16_t>(call[1].size()),
                         static_cast<std::uint32_t>(call[2].size())};
    outputs->add(0, {wire_text(head), call[1], call[2]});
  }
}

template <ChannelKind kKind>
void publish(Call& call) {
  if (call[1].size() > kChannelBytesMax) {
    return call.limit_error("ERR channel is too long: " + std::to_string(call[1].size()) +
                            " bytes, at most " + std::to_string(kChannelBytesMax));
  }
  const std::size_t bytes_max =
      call.executor().rules().accounts_for_messages() ? kValueBytesMax : kMessageBytesMaxAtLevel2;
  if (call[2].size() > bytes_max) {
    return call.limit_error("ERR message is too large: " + std::to_string(call[2].size()) +
                            " bytes, at most " + std::to_string(bytes_max) +
                            (call.executor().rules().accounts_for_messages()
                                 ? "; publish it in several parts"
                                 : "; store it in a key, and publish the key's name"));
  }
  if (call[2].size() > kMessageBytesMaxAtLevel2 &&
      !call.reserve(message_growth(call.arguments()))) {
    return;
  }
  if (call.executor().has_outputs()) return publish_as_output(call, kKind);
  call.reply().count(open_nearest_hub(call)->publish(kKind, call[1], call[2]));
}

template <ChannelKind kKind>
void list_channels(Call& call) {
  if (call.size() > 3) {
    return call.error("ERR unknown subcommand or wrong number of arguments for '" +
                      std::string(call[1]) + "'. Try PUBSUB HELP.");
  }
  if (call.size() == 3 && !call.accepts_pattern(2)) return;
  Glob pattern(call.arguments().back(), call.keys().rules());
  const std::optional<PubsubHub> hub = open_nearest_hub(call);
  if (!hub) return;
  Output& reply = call.reply();
  const std::size_t mark = reply.mark();
  std::uint64_t count = 0;
  hub->for_each_name(kKind, [&](std::string_view name) {
    if (reply.overflowed() || (call.size() == 3 && !pattern.matches(name))) return;
    reply.bulk(name);
    ++count;
  });
  reply.array_at(mark, count);
}

template <ChannelKind kKind>
void count_subscribers(Call& call) {
  const std::optional<PubsubHub> hub = open_nearest_hub(call);
  if (!hub) return;
  call.reply().array(2 * (call.size() - 2));
  for (const std::string_view name : call.arguments().subspan(2)) {
    call.reply().bulk(name);
    call.reply().count(hub->clients_of(kKind, name));
  }
}

void count_patterns(Call& call) {
  const std::optional<PubsubHub> hub = open_nearest_hub(call);
  if (!hub) return;
  std::uint64_t count = 0;
  hub->for_each_name(ChannelKind::kPattern, [&count](auto) { ++count; });
  call.reply().count(count);
}

constexpr std::string_view kMalformedHubRequest = "ERR malformed request for a pub/sub hub";

std::optional<HubRequest> hub_request_in(Arguments arguments) {
  std::string_view text = arguments[1];
  HubRequest request;
  if (!take_wire(text, request) || !text.empty() || request.action > HubAction::kDeliver) return {};
  return request;
}

void find_requested_hub(Arguments arguments, std::vector<Key>& keys) {
  if (const auto request = hub_request_in(arguments)) keys.push_back(hub_in(request->key_class));
}

/// Leaves the name in `text`.
bool take_subscription(std::string_view& text, HubSubscription& subscription) {
  return take_wire(text, subscription) && subscription.kind <= ChannelKind::kShardChannel &&
         text.size() <= kChannelBytesMax;
}

void deliver_outputs(Call& call, const HubRequest& request) {
  std::optional<std::uint64_t> growth;
  if (call.executor().rules().has_outputs() && call.size() == 3) {
    growth = PubsubHub::delivery_growth(call[2], request.log_bytes_max);
  }
  if (!growth) return call.error(kMalformedHubRequest);
  if (!call.reserve(*growth)) return;
  PubsubHub hub = *open_hub(call, hub_in(request.key_class));
  hub.deliver(call[2], request.log_bytes_max);
  call.reply().count(hub.log_next());
}

void update_hub(Call& call) {
  const std::optional<HubRequest> request = hub_request_in(call.arguments());
  if (request && request->action == HubAction::kDeliver) return deliver_outputs(call, *request);
  const Arguments subscriptions = call.arguments().subspan(2);
  HubSubscription subscription;
  const auto is_valid = [&](std::string_view text) {
    return take_subscription(text, subscription);
  };
  if (!request || !std::ranges::all_of(subscriptions, is_valid)) {
    return call.error(kMalformedHubRequest);
  }
  PubsubHub hub = *open_hub(call, hub_in(request->key_class));
  if (request->action == HubAction::kLeave) {
    hub.leave(request->member);
    return call.reply().count(hub.log_next());
  }
  if (!hub.renew(*request)) return call.error("ERR the proxy is no member of the pub/sub hub");
  for (std::string_view name : subscriptions) {
    take_subscription(name, subscription);
    hub.set_clients(request->member, subscription, name,
                    request->action != HubAction::kUnsubscribe);
  }
  call.reply().count(hub.log_next());
}

std::uint32_t update_hub_growth(Arguments arguments) {
  const std::optional<HubRequest> request = hub_request_in(arguments);
  if (request && request->action == HubAction::kDeliver) return kUnboundedGrowth;
  if (!request || request->action > HubAction::kSubscribe) return 0;
  std::uint64_t bytes = Call::kNewKeyGrowth;
  for (const std::string_view argument : arguments)
    bytes += argument.size() + PubsubHub::kItemOverhead;
  return static_cast<std::uint32_t>(std::min<std::uint64_t>(bytes, kUnboundedGrowth - 1));
}

std::string sources_notice(const KeyClasses& held, const HubRequest& request) {
  const std::uint32_t count =
      held.first == request.key_class ? std::min(held.last, kKeyClasses - 1) + 1 - held.first : 0;
  return std::string(wire_text(HubRecord{request.cursor, sizeof(HubMessage)}))
      .append(wire_text(HubMessage{count, ChannelKind::kChannel, kSourcesMark}));
}

void read_hub(Call& call) {
  const std::optional<HubRequest> request = hub_request_in(call.arguments());
  if (!request) return call.error(kMalformedHubRequest);
  const std::optional<PubsubHub> hub = open_hub(call, hub_in(request->key_class));
  if (!hub) return;
  if (request->member == kNoHubMember && call.executor().rules().accounts_for_messages()) {
    return call.reply().bulk(wire_text(hub->backlog()));
  }
  std::optional<std::string> reading = hub->read(request->member, request->cursor);
  if (!reading) return call.error("ERR the proxy has missed pub/sub messages");
  if (request->action == HubAction::kDeliver) {
    reading->insert(sizeof(HubReading), sources_notice(call.executor().held(), *request));
  }
  call.reply().bulk(*reading);
}

constexpr CommandInfo subscription_row(CommandId id, std::string_view name, std::string_view since,
                                       std::string_view summary) {
  CommandInfo row{name,
                  static_cast<std::int8_t>(id == CommandId::kSubscribe ? -2 : -1),
                  kNotInScripts | kNotInMulti,
                  kNoKeys,
                  nullptr,
                  since,
                  "pubsub",
                  summary};
  row.id = id;
  return row;
}

// clang-format off
constexpr auto kPubsubCommands = std::to_array<CommandInfo>({
    {"publish", 3, kWrites | kFast, kNoKeys, publish<ChannelKind::kChannel>, "2.0.0", "pubsub",
     "Send a message to the subscribers of a channel, and count them", publish_growth,
     find_first_hub},
    {"spublish", 3, kWrites | kFast, kNoKeys, publish<ChannelKind::kShardChannel>, "7.0.0",
     "pubsub", "Send a message to the subscribers of a shard channel, and count them",
     publish_growth, find_first_hub},
    subscription_row(CommandId::kSubscribe, "subscribe", "2.0.0",
     "Receive the messages of channels"),
    subscription_row(CommandId::kSubscribe, "psubscribe", "2.0.0",
     "Receive the messages of the channels that match patterns"),
    subscription_row(CommandId::kSubscribe, "ssubscribe", "7.0.0",
     "Receive the messages of shard channels"),
    subscription_row(CommandId::kUnsubscribe, "unsubscribe", "2.0.0",
     "End the subscriptions to some channels, or to all"),
    subscription_row(CommandId::kUnsubscribe, "punsubscribe", "2.0.0",
     "End the subscriptions to some patterns, or to all"),
    subscription_row(CommandId::kUnsubscribe, "sunsubscribe", "7.0.0",
     "End the subscriptions to some shard channels, or to all"),
    {"pubsub", -2, 0, kNoKeys, nullptr, "2.8.0", "pubsub",
     "Inspect the subscriptions of the whole cluster"},
    {"pubsub|channels", -2, 0, kNoKeys, list_channels<ChannelKind::kChannel>, "2.8.0", "pubsub",
     "List the channels that have subscribers", nullptr, find_first_hub},
    {"pubsub|shardchannels", -2, 0, kNoKeys, list_channels<ChannelKind::kShardChannel>, "7.0.0",
     "pubsub", "List the shard channels that have subscribers", nullptr, find_first_hub},
    {"pubsub|numsub", -2, 0, kNoKeys, count_subscribers<ChannelKind::kChannel>, "2.8.0", "pubsub",
     "Count the subscribers of channels", nullptr, find_first_hub},
    {"pubsub|shardnumsub", -2, 0, kNoKeys, count_subscribers<ChannelKind::kShardChannel>, "7.0.0",
     "pubsub", "Count the subscribers of shard channels", nullptr, find_first_hub},
    {"pubsub|numpat", 2, 0, kNoKeys, count_patterns, "2.8.0", "pubsub",
     "Count the patterns that have subscribers", nullptr, find_first_hub},
    {.name = "pubsub|help", .arity = 2, .traits = kNotInScripts, .keys = kNoKeys,
     .execute = nullptr, .since = "6.2.0", .group = "pubsub",
     .summary = "List the subcommands of PUBSUB", .id = CommandId::kHelp},
    {kHubUpdateCommand, -2, kWrites | kInternal | kNotInScripts, kNoKeys, update_hub, "0.3.0",
     "pubsub", "Set a proxy's subscriptions", update_hub_growth, find_requested_hub},
    {kHubReadCommand, 2, kReads | kInternal | kNotInScripts, kNoKeys, read_hub, "0.3.0", "pubsub",
     "Return the messages for a proxy", nullptr, find_requested_hub},
});
// clang-format on

}  // namespace

std::span<const CommandInfo> pubsub_commands() { return kPubsubCommands; }

}  // namespace annulus::statemachine::kv::redis
