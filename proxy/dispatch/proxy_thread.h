// The event loop of one thread of a proxy. In each turn it reads from its connections, gives their
// commands to the Dispatcher, polls its client of the cluster, and writes the replies. It owns the
// parts that one thread needs. Each part refers only to those that are declared before it.
#pragma once

#include <array>
#include <cstdint>
#include <memory>
#include <span>
#include <string>

#include "dataplane/stage.h"
#include "proxy/cluster/expiry_sweeper.h"
#include "proxy/cluster/garbage_collector.h"
#include "proxy/cluster/job_list.h"
#include "proxy/connections/listener.h"
#include "proxy/dispatch/dispatcher.h"
#include "proxy/features/debugging/client_pause.h"
#include "proxy/features/debugging/monitors.h"
#include "proxy/features/health/health_monitor.h"
#include "proxy/features/sentinel/sentinel.h"
#include "proxy/features/tracking/tracking.h"

namespace annulus::proxy {

/// What a thread's client of the cluster is made from. No two threads may have the same transport,
/// partition map or routing services.
struct ThreadClient {
  statemachine::ClientOptions options;
  dataplane::Transport* transport = nullptr;
};

/// The parts that reach across threads. Proxy owns the lists, and each ProxyThread adds its parts.
struct ThreadParts {
  PerThread<ConnectionTable> tables;
  PerThread<ClientPause> client_pauses;
  PerThread<InvalidationSender> invalidation_senders;
  PerThread<Tracking> tracking;
  PerThread<BlockedCommands> blocked;
  PerThread<LoginReview> login_reviews;
  PerThread<Monitors> monitors;
};

class ProxyThread final : public dataplane::Stage,
                          private statemachine::CompletionSink,
                          private Tracking::Sink,
                          private ClockSync::StatusSink {
 public:
  /// Only the first thread has a `listener`.
  ProxyThread(ThreadState& state, ThreadParts& parts, Listener* listener,
              const ThreadClient& client, const consensus::Configuration& configuration);
  ~ProxyThread() override;

  /// The listener must be open.
  Status open();
  dataplane::PollResult poll(Nanos now, std::uint32_t budget) override;
  /// The threads are called "proxy", "proxy2" and so on.
  const char* name() const override { return name_.c_str(); }
  int wait_descriptor() const override { return connections_.wait_descriptor(); }
  std::uint64_t upkeep_turns() const override { return upkeep_turns_; }
  const statemachine::Client& client() const { return client_; }
  PeerBeacons& peer_beacons() { return beacons_; }
  void touch_memory() { client_.touch_memory(); }

 private:
  using WaitQueue = ConnectionQueue<&QueueFlags::waiting>;

  dataplane::PollResult turn(Nanos now, std::uint32_t budget);
  void maintain(Nanos now);
  void follow_store_limit();
  Nanos next_deadline(Nanos now, Nanos client_deadline) const;
  WaitQueue& queue_for(WaitsFor reason) { return waiting_[static_cast<std::size_t>(reason)]; }
  void enqueue(Connection& connection, Nanos now);
  bool retry(Connection& connection, Nanos now);
  void retry_in_order(WaitsFor reason, Nanos now);
  void retry_admitted(Nanos now);
  void drop_closed_waiters();
  std::uint32_t serve_publishers(Nanos now);
  std::uint32_t serve_ready(Nanos now);
  void serve_or_queue(Connection& connection, Nanos now);
  Progress serve(Connection& connection, Nanos now);
  Progress receive(Connection& connection, Nanos now);
  void retain_or_trim_input(Connection& connection);
  void trim_input(Connection& connection, std::uint32_t kept_bytes_max);
  void flush(Connection& connection, Nanos now);
  bool move_if_due(Connection& connection);
  void destroy(Connection& connection);

  void on_completions(std::span<const statemachine::Completion> completions, Nanos now) override;
  void complete(const statemachine::Completion& completion, Nanos now) override;
  bool wants_status() const override { return submitter_.partition_budget().wants_status(); }
  void on_status(const statemachine::kv::KvStatus& status, Nanos asked_at) override;
  bool has_room_for(std::uint64_t tag, std::uint64_t bytes) override;
  void on_hints(std::span<const std::uint64_t> topics, Nanos now) override;
  std::uint64_t reader_time() override {
    return static_cast<std::uint64_t>(clock_.time().now_ms());
  }
  void on_clock_behind(consensus::PartitionMask /*partitions*/, std::uint64_t time) override {
    clock_.on_clock_behind(time);
  }
  /// Users, subscriptions, watches and clients' caches are all of the old cluster, so the proxy's
  /// owner replaces the whole proxy.
  bool follows_new_cluster() override {
    state_.shared.has_outlived_cluster.store(true, std::memory_order_relaxed);
    return false;
  }

  ThreadState& state_;
  ThreadParts& parts_;
  Listener* const listener_;
  const std::string name_;
  statemachine::Client client_;
  const int transport_descriptor_ = client_.wait_descriptor();
  SessionPool sessions_{state_, client_};
  ClockSync clock_{state_, client_, sessions_, *this};
  ConnectionTable connections_{state_, parts_.tables};
  ReplyMemory memory_{state_, connections_};
  ReplyQueue replies_{state_, connections_, memory_.chunks(), sessions_.in_flight_max()};
  ClientPause client_pause_{state_, parts_.client_pauses, sessions_, connections_};
  ChangeFeed changes_{state_, client_, sessions_, clock_.time()};
  InvalidationSender invalidations_{state_, parts_.invalidation_senders, connections_, memory_,
                                    replies_};
  Tracking tracking_{state_,   parts_.tracking, changes_, connections_,
                     replies_, invalidations_,  *this};
  OverloadGate gate_{state_, client_};
  BlockedCommands blocked_{state_,       parts_.blocked, client_,   clock_,
                           connections_, replies_,       tracking_, gate_};
  Subscribers subscribers_{state_, client_, clock_.time(), connections_, memory_, replies_};
  PublishThrottle publishers_{state_, client_, clock_.time(), sessions_, replies_.slot_count()};
  LoginReview logins_{state_, parts_.login_reviews, connections_, blocked_, subscribers_};
  SettingsSync settings_{state_, client_, sessions_, connections_, replies_, logins_};
  Monitors monitors_{state_, parts_.monitors, connections_, memory_, replies_, settings_};
  LocalCommands local_{state_, connections_, parts_.tracking, parts_.client_pauses};
  ExpirySweeper sweeper_{state_, clock_, settings_};
  ScriptSpreader scripts_{state_, client_, sessions_, connections_};
  Submitter submitter_;
  Dispatcher dispatcher_{
      state_,
      connections_,
      memory_,
      replies_,
      clock_,
      submitter_,
      settings_,
      scripts_,
      {blocked_, subscribers_, tracking_, client_pause_, monitors_, logins_, local_},
      parts_.blocked};
  HealthMonitor health_{state_, client_, sessions_, clock_, connections_, blocked_};
  PeerBeacons beacons_;
  GarbageCollector garbage_{state_, sessions_};
  std::unique_ptr<Sentinel> sentinel_;
  /// The jobs of each TurnPhase are polled in this order.
  JobList<BlockedCommands, Subscribers, HubClient, PublishThrottle, Evictor, ClientPause, Monitors,
          ClockSync, ScriptSpreader, SettingsSync, ExpirySweeper, GarbageCollector, ChangeFeed,
          Tracking, HealthMonitor>
      jobs_{blocked_,
            subscribers_,
            subscribers_.hub_client(),
            publishers_,
            submitter_.evictor(),
            client_pause_,
            monitors_,
            clock_,
            scripts_,
            settings_,
            sweeper_,
            garbage_,
            changes_,
            tracking_,
            health_};

  /// These connections have stopped at a command that the cluster did not take, by WaitsFor.
  std::vector<WaitQueue> waiting_ = std::vector(static_cast<std::size_t>(WaitsFor::kAdmission),
                                                WaitQueue(state_.options.connections_max()));
  bool has_answers_ = false;  // The client has completed commands since the queues were tried.
  bool has_closed_waiter_ = false;
  std::uint64_t upkeep_turns_ = 0;
  Nanos maintained_at_ = 0;
  Nanos memory_trimmed_at_ = 0;
  std::vector<Connection*> retained_inputs_;  // Their large input buffers are trimmed later.
  Nanos inputs_trimmed_at_ = 0;
  InputBuffer::ReadBuffer read_buffer_;
};

}  // namespace annulus::proxy
