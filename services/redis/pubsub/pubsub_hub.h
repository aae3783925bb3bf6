// A pub/sub hub (pubsub_protocol.h) in a collection. It holds the members, their subscriptions, and
// the messages that some member has not read. The pub/sub commands open it for one call.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "services/kv/collections/collection.h"
#include "services/redis/pubsub/pubsub_protocol.h"

namespace annulus::statemachine::kv::redis {

/// What a script pays for the delivery of one output, apart from its bytes.
constexpr std::uint64_t kDeliveryWork = 2'000;

/// The keys of the items begin with a section, and numbers in them are big-endian:
///   '0'                                    -> Head, and from feature level 3 on LogAccount
///   '1' member                             -> Member
///   '2' kind, length of name, name, member -> how many of the member's clients subscribe, as a u32
///   '2' 'x', kind, channel                 -> the number of its last dropped message, as a u64
///   '3' number, and with LogAccount offset -> HubMessage, channel, payload
/// A hub without members has no items. Members whose lease has ended count for nothing, and the
/// next write drops them.
class PubsubHub {
 public:
  /// By how much an item weighs more than the name or the message in it, at most.
  static constexpr std::uint32_t kItemOverhead = 48;

  PubsubHub(Collection& items, std::uint64_t now_ms, Rules rules);

  /// Returns how many subscriptions match.
  std::uint64_t publish(ChannelKind kind, std::string_view channel, std::string_view payload);
  std::uint64_t count_receivers(ChannelKind kind, std::string_view channel) const {
    return receivers_of(kind, channel).clients;
  }

  /// Publishes valid outputs (HubAction::kDeliver). The log then has at most `log_bytes_max`, or
  /// only one message.
  void deliver(std::string_view outputs, std::uint32_t log_bytes_max);
  /// By how much any number of such deliveries let a hub grow, apart from the longest payload.
  static std::uint64_t deliveries_growth(std::uint32_t log_bytes_max);
  /// By how much one delivery lets a hub grow. Returns nothing if the outputs are not valid.
  static std::optional<std::uint64_t> delivery_growth(std::string_view outputs,
                                                      std::uint32_t log_bytes_max);

  /// Renews the member's lease and notes its cursor. Returns false if it is no member and cannot
  /// become one.
  bool renew(const HubRequest& request);
  /// `member` has just been renewed.
  void set_clients(std::uint64_t member, const HubSubscription& subscription, std::string_view name,
                   bool may_add);
  void leave(std::uint64_t member);
  std::uint64_t log_next() const { return head_.log_next; }

  /// Returns nothing if the member is unknown, or has missed messages whose channels are unknown.
  std::optional<std::string> read(std::uint64_t member, std::uint64_t cursor) const;
  HubBacklog backlog() const;
  std::uint64_t clients_of(ChannelKind kind, std::string_view name) const;
  /// Visits each name that has subscribers once.
  void for_each_name(ChannelKind kind, const std::function<void(std::string_view)>& visit) const;

 private:
  struct Head {
    u64le log_first{};
    u64le log_next{};
    u64le log_bytes{};
    u32le log_bytes_max{};
  };
  /// A hub of level 2 gets this with its next message or member, since renewals must not grow it.
  struct LogAccount {
    u64le offset_next{};      // the bytes of all messages since the account was added
    u64le recorded_first{};   // The channels of dropped messages are known from this number on.
    u64le recorded_next{};    // It follows the last recorded message, or is 0 if there is none.
    u32le longest_message{};  // since the log was last empty
  };
  struct Member {
    u64le lease_end_ms{};
    u64le cursor{};
    u64le subscriptions{};
  };
  struct Subscription {
    std::string_view name;
    std::uint64_t member = 0;
    std::uint32_t clients = 0;
  };

  struct Receivers {
    std::uint64_t clients = 0;
    std::uint64_t members = 0;  // as in HubMessage
  };

  Receivers receivers_of(ChannelKind kind, std::string_view channel) const;
  void append(const HubMessage& message, std::string_view channel, std::string_view payload);
  std::optional<Member> find_member(std::uint64_t id) const;
  template <typename Visit>
  void for_each_subscription(std::string_view prefix, const Visit& visit) const;
  void add_account();
  void drop_lapsed_members();
  void drop_member(std::uint64_t id);
  std::uint64_t rank_of_message(std::uint64_t number) const;
  std::uint64_t bytes_from(std::uint64_t number) const;
  void trim_log_and_store_head();
  void record_dropped(std::uint64_t number, std::string_view message);
  void forget_dropped();
  std::string read_dropped(std::uint64_t cursor) const;

  Collection& items_;
  const std::uint64_t now_ms_;
  const Rules rules_;
  std::uint32_t delivery_bytes_max_ = UINT32_MAX;  // It limits the log during deliver().
  Head head_;
  std::optional<LogAccount> account_;
  std::vector<std::uint64_t> lapsed_;
  std::uint32_t members_ = 0;  // including those
};

}  // namespace annulus::statemachine::kv::redis
