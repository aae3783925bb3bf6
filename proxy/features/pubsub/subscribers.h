// One thread's pub/sub clients: who subscribes to what, the replies to (UN)SUBSCRIBE, and the
// delivery of messages. A change is answered once the cluster has it and all earlier messages are
// delivered. A subscriber that would miss a message is disconnected.
#pragma once

#include <array>
#include <cstdint>
#include <functional>
#include <map>
#include <set>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "proxy/cluster/background_job.h"
#include "proxy/connections/reply_memory.h"
#include "proxy/connections/reply_queue.h"
#include "proxy/features/pubsub/hub_client.h"

namespace annulus::proxy {

class Subscribers final : public BackgroundJob, private HubClient::Sink {
 public:
  static constexpr TurnPhase kPhase = TurnPhase::kBeforeCommands;

  Subscribers(const ThreadState& state, statemachine::Client& client, consensus::ClusterClock& time,
              ConnectionTable& connections, const ReplyMemory& memory, ReplyQueue& replies);

  // These two need a connection without pending commands, which they may park.
  /// Returns the error for the client, or nothing.
  std::string subscribe(Connection& connection, ChannelKind kind,
                        std::span<const std::string_view> names, Nanos now);
  /// Without names it ends all subscriptions of the kind.
  void unsubscribe(Connection& connection, ChannelKind kind,
                   std::span<const std::string_view> names, Nanos now);
  /// Ends all subscriptions of a connection at once, without a reply.
  void forget(Connection& connection);
  /// Returns whether all subscriptions of a connection are wanted.
  bool has_only(const Connection& connection,
                const std::function<bool(ChannelKind, std::string_view)>& is_wanted) const;

  HubClient& hub_client() { return hub_client_; }
  void poll(Nanos now) override;
  Nanos deadline(Nanos now) const override { return lowered_.empty() ? kNever : now; }

 private:
  template <typename Value>
  using ByKind = std::array<Value, statemachine::kv::redis::kChannelKinds>;

  struct Channel {
    std::uint32_t clients = 0;  // The proxy reports this number to the cluster.
    /// They follow `clients` when a change is confirmed.
    std::set<Connection*> receivers;
  };
  struct Client {
    ByKind<std::set<std::string, std::less<>>> names;
    HubClient::Ticket change = 0;  // that it waits for
  };
  struct Change {
    Connection* connection = nullptr;
    ChannelKind kind{};
    bool adds = false;
    std::vector<std::string> names;
    std::string replies;
  };

  static void add_reply(Change& change, const std::string_view* name);
  void begin(Change change, Nanos now);
  void stop_receiving(Connection& connection, ChannelKind kind, std::string_view name);
  template <typename Visit>
  void for_each_match(ChannelKind kind, std::string_view channel, const Visit& visit) const;
  void deliver(const Channel& channel, std::initializer_list<std::string_view> words);

  void on_message(ChannelKind kind, std::string_view channel, std::string_view payload) override;
  void on_missed(ChannelKind kind, std::string_view channel) override;
  void on_confirmed_below(HubClient::Ticket ticket) override;
  void on_refused(HubClient::Ticket ticket) override;
  void on_lost() override;
  std::vector<HubClient::Count> subscriptions() const override;

  SharedBudget& budget_;  // of subscriptions
  const Grant& common_grant_;
  ConnectionTable& connections_;
  const ReplyMemory& memory_;
  ReplyQueue& replies_;
  HubClient hub_client_;
  ByKind<std::map<std::string, Channel, std::less<>>> channels_;
  std::map<Connection*, Client, std::less<>> clients_;
  std::map<HubClient::Ticket, Change> changes_;
  /// Names that have lost clients of which the cluster has not been told.
  std::set<std::pair<ChannelKind, std::string>> lowered_;
  /// The proxy reads no further messages until these connections have been sent this many bytes in
  /// total, or take no more. Otherwise it could fill their output faster than it writes.
  std::map<const Connection*, std::uint64_t> sending_;
  std::string message_;  // while it is delivered
};

}  // namespace annulus::proxy
