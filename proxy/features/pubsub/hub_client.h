// The proxy's client of the cluster's pub/sub hubs (redis/pubsub/pubsub_protocol.h). It reports the
// proxy's subscriptions, renews its lease, and reads a hub's log when a hint says so. It is a
// member of the hubs only while there are subscriptions. Any failure ends the membership.
#pragma once

#include <cstdint>
#include <deque>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "consensus/clock/cluster_clock.h"
#include "proxy/cluster/background_job.h"
#include "proxy/cluster/dedicated_sessions.h"
#include "proxy/cluster/hub_commands.h"
#include "proxy/features/pubsub/hub_sources.h"

namespace annulus::proxy {

using statemachine::kv::redis::ChannelKind;

class HubClient final : public BackgroundJob {
 public:
  static constexpr DedicatedSessions::Options kSessions{.window = 256, .reply_bytes = 64};

  /// Changes of subscriptions are numbered in their order.
  using Ticket = std::uint64_t;

  struct Count {
    ChannelKind kind{};
    std::string_view name;
    std::uint32_t clients = 0;
  };

  class Sink {
   public:
    virtual void on_message(ChannelKind kind, std::string_view channel,
                            std::string_view payload) = 0;
    /// A hub has dropped messages of this channel before the proxy has read them.
    virtual void on_missed(ChannelKind kind, std::string_view channel) = 0;
    /// The changes below `ticket` are in effect, and all messages before them were delivered.
    virtual void on_confirmed_below(Ticket ticket) = 0;
    /// The store has no room for all of a change.
    virtual void on_refused(Ticket ticket) = 0;
    /// Messages may have been missed. All subscriptions and changes are void.
    virtual void on_lost() = 0;
    /// Lists all subscriptions, for the hub of a new group of replicas.
    virtual std::vector<Count> subscriptions() const = 0;

   protected:
    ~Sink() = default;
  };

  /// Its commands belong to the client's stream `stream`.
  HubClient(statemachine::Client& client, std::uint8_t service, std::uint32_t stream,
            consensus::ClusterClock& time, Sink& sink);

  /// Sets how many clients subscribe to some names. Unless `adds`, each count is lower than before.
  Ticket change(std::span<const Count> counts, bool adds, Nanos now);
  void set_store_limit(std::uint64_t bytes) { log_bytes_max_ = hub_log_bytes_max(bytes); }

  void on_hint(std::uint64_t topic, Nanos now) override;
  void on_answer(const statemachine::Completion& completion, Nanos now) override;
  /// Subscribers calls it in every turn. It leaves the hubs some time after `is_needed` has become
  /// false. Without `may_read` it leaves new messages in the hubs. It reads them only while the
  /// replicas accept `grant`.
  void follow_hubs(bool is_needed, bool may_read, std::uint16_t grant, Nanos now);
  Nanos deadline(Nanos now) const override;

 private:
  using HubAction = statemachine::kv::redis::HubAction;

  /// One whose place in the log the cursor has not reached yet.
  struct Update {
    std::uint32_t serial = 0;
    Ticket ticket = 0;  // 0 for a renewal
    std::optional<std::uint64_t> log_next;
  };
  struct Hub {
    std::uint8_t key_class = 0;
    std::uint32_t place = 0;
    HubSources sources{key_class};
    std::uint64_t topic = 0;
    std::optional<std::uint64_t> cursor;  // known once it has joined
    std::deque<Update> updates;
    std::uint32_t serial_next = 0;
    bool may_have_news = false;
    bool is_reading = false;
    bool is_revoked = false;           // The replicas have refused the last reading for its grant.
    std::uint16_t grant = 0;           // of the last reading
    bool waits_for_others = false;     // See read_earlier_hubs_first().
    bool lacks_subscriptions = false;  // It belongs to a new group, and has yet to confirm them.
    std::uint64_t unreported_bytes = 0;  // of readings since the hub last heard of the cursor
    Nanos report_at = kNever;
    Nanos heard_at = 0;

    bool is_answered() const { return updates.empty() || updates.back().log_next; }
    bool wants_reading() const { return may_have_news && !is_reading && !is_revoked && cursor; }
  };
  struct Unsent {
    DedicatedSessions::Command command;
    std::vector<std::byte> body;
  };

  void join(Nanos now);
  std::span<Hub> join_new_hubs(Nanos now);
  void send_counts(std::span<Hub> targets, std::span<const Count> counts, HubAction action,
                   Ticket ticket);
  void leave();
  void fail();
  std::vector<std::byte> body_of(std::string_view command, const Hub& hub, HubAction action,
                                 std::span<const std::string> subscriptions);
  std::uint64_t tag_of(const Hub& hub, std::uint32_t serial) const;
  void update(Hub& hub, HubAction action, Ticket ticket,
              std::span<const std::string> subscriptions);
  void send_unsent(Nanos now);
  bool take_update(Hub& hub, std::uint32_t serial, const statemachine::Completion& completion);
  bool take_reading(Hub& hub, const statemachine::Completion& completion, Nanos now);
  bool read_earlier_hubs_first(Hub& hub, std::uint32_t sources);
  void advance(Hub& hub, std::uint64_t cursor);

  statemachine::Client& client_;
  const std::uint32_t stream_;
  consensus::ClusterClock& time_;
  Sink& sink_;
  DedicatedSessions sessions_;
  std::uint32_t log_bytes_max_ = statemachine::kv::redis::kHubLogBytesMax;
  std::uint64_t id_ = 0;
  std::uint16_t generation_ = 0;     // of the membership, so that late answers are recognized
  std::vector<Hub> hubs_;            // empty while it is no member
  std::uint64_t joined_places_ = 0;  // a bit for each of hubs_
  std::deque<Unsent> unsent_;
  Ticket ticket_next_ = 1;
  Nanos renew_at_ = kNever;
};

}  // namespace annulus::proxy
