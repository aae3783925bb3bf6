#include "proxy/features/pubsub/subscribers.h"

#include <algorithm>
#include <utility>

#include "proxy/protocol/resp/string_writer.h"
#include "services/kv/kv_glob.h"

namespace annulus::proxy {
namespace {

constexpr std::size_t kOrdinaryOutputBytes = 256U << 10U;

std::size_t index_of(ChannelKind kind) { return static_cast<std::size_t>(kind); }

/// Whether much output waits for the proxy, and not for a slow client.
bool is_sending(const Connection& connection) {
  return connection.out.bytes() > kOrdinaryOutputBytes && !connection.write_blocked;
}

}  // namespace

Subscribers::Subscribers(const ThreadState& state, statemachine::Client& client,
                         consensus::ClusterClock& time, ConnectionTable& connections,
                         const ReplyMemory& memory, ReplyQueue& replies)
    : budget_(state.shared.subscription_budget),
      common_grant_(state.common_grant),
      connections_(connections),
      memory_(memory),
      replies_(replies),
      hub_client_(client, state.options.services.kv, state.options.stream(OwnStream::kHub), time,
                  *this) {}

std::string Subscribers::subscribe(Connection& connection, ChannelKind kind,
                                   std::span<const std::string_view> names, Nanos now) {
  using statemachine::kv::redis::kChannelBytesMax;
  for (const std::string_view name : names) {
    if (name.size() <= kChannelBytesMax) continue;
    return "ERR channel or pattern is too long: " + std::to_string(name.size()) +
           " bytes, at most " + std::to_string(kChannelBytesMax);
  }
  if (!budget_.take(names.size())) {
    return "ERR too many subscriptions: the clients of one proxy may have " +
           std::to_string(kSubscriptionsMax) + "; use patterns, or more proxies";
  }
  Client& client = clients_[&connection];
  Change change{.connection = &connection, .kind = kind, .adds = true};
  for (const std::string_view& name : names) {
    if (client.names[index_of(kind)].emplace(name).second) {
      ++channels_[index_of(kind)][change.names.emplace_back(name)].clients;
      ++connection.subscriptions[index_of(kind)];
    }
    add_reply(change, &name);
  }
  budget_.give_back(names.size() - change.names.size());
  begin(std::move(change), now);
  return {};
}

void Subscribers::unsubscribe(Connection& connection, ChannelKind kind,
                              std::span<const std::string_view> names, Nanos now) {
  auto& own = clients_[&connection].names[index_of(kind)];
  Change change{.connection = &connection, .kind = kind};
  const auto end_one = [&](std::string_view name) {
    if (const auto found = own.find(name); found != own.end()) {
      name = change.names.emplace_back(std::move(own.extract(found).value()));
      --channels_[index_of(kind)].find(name)->second.clients;
      --connection.subscriptions[index_of(kind)];
      budget_.give_back(1);
    }
    add_reply(change, &name);
  };
  if (names.empty() && own.empty()) add_reply(change, nullptr);
  while (names.empty() && !own.empty()) end_one(*own.begin());
  std::ranges::for_each(names, end_one);
  begin(std::move(change), now);
}

void Subscribers::add_reply(Change& change, const std::string_view* name) {
  constexpr ByKind<const char*> kPrefixes = {"", "p", "s"};
  const Connection& connection = *change.connection;
  StringWriter writer(change.replies, connection.resp3);
  writer.push(3);
  writer.bulk(std::string(kPrefixes[index_of(change.kind)]) +
              (change.adds ? "subscribe" : "unsubscribe"));
  name != nullptr ? writer.bulk(*name) : writer.null();
  const auto [channels, patterns, shard_channels] = connection.subscriptions;
  const bool is_sharded = change.kind == ChannelKind::kShardChannel;
  writer.count(is_sharded ? shard_channels : channels + patterns);
}

void Subscribers::begin(Change change, Nanos now) {
  Connection& connection = *change.connection;
  if (change.names.empty()) {
    if (!connection.subscribes()) clients_.erase(&connection);
    return replies_.send(connection, change.replies);
  }
  std::vector<HubClient::Count> counts;
  for (const std::string& name : change.names) {
    counts.push_back({change.kind, name, channels_[index_of(change.kind)].at(name).clients});
  }
  const HubClient::Ticket ticket = hub_client_.change(counts, change.adds, now);
  connection.parked = true;
  clients_.at(&connection).change = ticket;
  changes_.emplace(ticket, std::move(change));
}

void Subscribers::on_confirmed_below(HubClient::Ticket ticket) {
  for (; !changes_.empty() && changes_.begin()->first < ticket; changes_.erase(changes_.begin())) {
    const Change& change = changes_.begin()->second;
    Connection& connection = *change.connection;
    for (const std::string& name : change.names) {
      if (change.adds) {
        channels_[index_of(change.kind)].at(name).receivers.insert(&connection);
      } else {
        stop_receiving(connection, change.kind, name);
      }
    }
    clients_.at(&connection).change = 0;
    if (!connection.subscribes()) clients_.erase(&connection);
    replies_.send(connection, change.replies);
    connections_.resume(connection);
  }
}

void Subscribers::stop_receiving(Connection& connection, ChannelKind kind, std::string_view name) {
  auto& channels = channels_[index_of(kind)];
  const auto channel = channels.find(name);
  channel->second.receivers.erase(&connection);
  if (channel->second.clients == 0 && channel->second.receivers.empty()) channels.erase(channel);
}

void Subscribers::forget(Connection& connection) {
  const auto client = clients_.find(&connection);
  if (client == clients_.end()) return;
  if (const auto waiting = changes_.extract(client->second.change)) {
    const Change& change = waiting.mapped();
    for (const std::string& name : change.names) {
      if (!change.adds) stop_receiving(connection, change.kind, name);
    }
    connections_.resume(connection);
  }
  for (std::size_t i = 0; i < channels_.size(); ++i) {
    for (const std::string& name : client->second.names[i]) {
      --channels_[i].at(name).clients;
      budget_.give_back(1);
      stop_receiving(connection, static_cast<ChannelKind>(i), name);
      lowered_.emplace(static_cast<ChannelKind>(i), name);
    }
  }
  connection.subscriptions = {};
  clients_.erase(client);
}

bool Subscribers::has_only(
    const Connection& connection,
    const std::function<bool(ChannelKind, std::string_view)>& is_wanted) const {
  const auto client = clients_.find(&connection);
  for (std::size_t i = 0; client != clients_.end() && i < channels_.size(); ++i) {
    for (const std::string& name : client->second.names[i]) {
      if (!is_wanted(static_cast<ChannelKind>(i), name)) return false;
    }
  }
  return true;
}

void Subscribers::poll(Nanos now) {
  if (!lowered_.empty()) {
    std::vector<HubClient::Count> counts;
    for (const auto& [kind, name] : lowered_) {
      const auto channel = channels_[index_of(kind)].find(name);
      const bool is_gone = channel == channels_[index_of(kind)].end();
      counts.push_back({kind, name, is_gone ? 0 : channel->second.clients});
    }
    hub_client_.change(counts, false, now);
    lowered_.clear();
  }
  std::erase_if(sending_, [](const auto& entry) {
    return !is_sending(*entry.first) || entry.first->bytes_sent >= entry.second;
  });
  hub_client_.follow_hubs(!clients_.empty(), sending_.empty(), common_grant_, now);
}

/// Calls `visit` with the subscribers of each name that matches, and with the name of a pattern.
template <typename Visit>
void Subscribers::for_each_match(ChannelKind kind, std::string_view channel,
                                 const Visit& visit) const {
  const bool is_sharded = kind == ChannelKind::kShardChannel;
  const auto& named = channels_[index_of(is_sharded ? kind : ChannelKind::kChannel)];
  if (const auto found = named.find(channel); found != named.end()) visit(found->second, nullptr);
  if (is_sharded) return;
  for (const auto& [pattern, subscribed] : channels_[index_of(ChannelKind::kPattern)]) {
    if (statemachine::kv::matches_glob(pattern, channel)) visit(subscribed, &pattern);
  }
}

void Subscribers::on_message(ChannelKind kind, std::string_view channel, std::string_view payload) {
  for_each_match(kind, channel, [&](const Channel& subscribed, const std::string* pattern) {
    if (pattern != nullptr) return deliver(subscribed, {"pmessage", *pattern, channel, payload});
    const bool is_sharded = kind == ChannelKind::kShardChannel;
    deliver(subscribed, {is_sharded ? "smessage" : "message", channel, payload});
  });
  if (message_.capacity() > kOrdinaryOutputBytes) std::string().swap(message_);
}

void Subscribers::on_missed(ChannelKind kind, std::string_view channel) {
  for_each_match(kind, channel, [this](const Channel& subscribed, const std::string*) {
    for (Connection* const connection : subscribed.receivers) {
      connections_.close_after_replies(*connection, ProxyCounter::kCloseSubscriptionLost);
    }
  });
}

void Subscribers::deliver(const Channel& channel, std::initializer_list<std::string_view> words) {
  message_.clear();
  StringWriter(message_, false).message(words);
  for (Connection* const connection : channel.receivers) {
    if (connection->closing) continue;
    if (memory_.is_too_slow(*connection, message_.size())) {
      connections_.abort(*connection, ProxyCounter::kCloseSlowSubscriber);
      continue;
    }
    message_[0] = connection->resp3 ? '>' : '*';  // The protocols differ in nothing else.
    replies_.send(*connection, message_);
    if (is_sending(*connection)) {
      sending_[connection] = connection->bytes_sent + connection->out.bytes();
    }
  }
}

void Subscribers::on_refused(HubClient::Ticket ticket) {
  const auto change = changes_.find(ticket);
  if (change == changes_.end()) return;
  Connection& connection = *change->second.connection;
  replies_.send(connection,
                "-OOM the store has no room for the subscription, even above its limit\r\n");
  connections_.close_after_replies(connection, ProxyCounter::kCloseSubscriptionLost);
  forget(connection);
}

void Subscribers::on_lost() {
  while (!clients_.empty()) {
    Connection& connection = *clients_.begin()->first;
    connections_.close_after_replies(connection, ProxyCounter::kCloseSubscriptionLost);
    forget(connection);
  }
  lowered_.clear();
}

std::vector<HubClient::Count> Subscribers::subscriptions() const {
  std::vector<HubClient::Count> counts;
  for (std::size_t kind = 0; kind < channels_.size(); ++kind) {
    for (const auto& [name, channel] : channels_[kind]) {
      if (channel.clients != 0)
        counts.push_back({static_cast<ChannelKind>(kind), name, channel.clients});
    }
  }
  return counts;
}

}  // namespace annulus::proxy
