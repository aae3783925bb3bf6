// What belongs to a whole proxy and not to one of its threads: the options, the settings, and the
// limits that all connections share. Proxy owns it. An ordinary command writes nothing here.
#pragma once

#include <algorithm>
#include <atomic>
#include <cstdint>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <vector>

#include "consensus/clock/host_clock.h"
#include "dataplane/hosts/host_id.h"
#include "proxy/protocol/commands/request.h"
#include "proxy/protocol/tls/tls_context.h"
#include "proxy/state/acl_log.h"
#include "proxy/state/cluster_settings.h"
#include "proxy/state/counters.h"
#include "proxy/state/per_thread.h"
#include "proxy/state/reported_role.h"
#include "proxy/state/sentinel_options.h"
#include "proxy/state/settings.h"
#include "proxy/state/settings_readings.h"
#include "proxy/state/shared_budget.h"
#include "proxy/state/store_history.h"
#include "statemachine/execution/cause_table.h"

namespace annulus::proxy {

struct ThreadState;

/// The clients of one proxy may have this many subscriptions in total.
constexpr std::uint64_t kSubscriptionsMax = 1'000'000;

/// The streams of a thread's own commands. They are apart because a write holds its whole batch
/// back for the earlier reads of its stream. Only the first is an ordered stream.
enum class OwnStream : std::uint8_t { kChanges, kReads, kWrites, kHub, kCount };

struct ProxyOptions {
  /// Returns the limit of both ports together. Every Connection::index is below it.
  std::uint32_t connections_max() const {
    return clients_max + (sentinel ? sentinel->clients_max : 0);
  }
  /// The streams of the connections come first.
  std::uint32_t stream(OwnStream own) const {
    return connections_max() + static_cast<std::uint32_t>(own);
  }

  std::string address = "127.0.0.1";
  std::uint16_t port = 6379;  // 0 chooses a free one; see Proxy::port()
  bool share_port = false;    // lets several proxies of one machine use the port (SO_REUSEPORT)
  std::uint32_t clients_max = 10'000;      // of the Redis port; CONFIG SET can lower it
  std::uint32_t idle_timeout_seconds = 0;  // 0 keeps idle clients; CONFIG SET can change it
  std::uint32_t sessions = 8;              // of each thread, shared by its connections
  std::uint32_t session_window = 512;      // commands in flight in each session
  /// A command may wait this long until the cluster takes it, and as long again for its reply.
  Nanos deadline = 5 * kSecond;
  /// Commands wait for their deadline, instead of being refused, while none can be ordered.
  bool waits_while_unready = false;
  /// A client that has read nothing for this long is closed if reply memory is short.
  Nanos output_stall = 30 * kSecond;
  /// Reply memory of all connections, in Chunks of 2 KiB that are touched on first use. Half is for
  /// 4,096 commands in flight (sessions x window) with replies of 64 KiB each, 256 MiB. The other
  /// half is for clients that send all their commands before they read; see ReplyMemory.
  std::uint32_t output_chunks = 262'144;
  /// Memory for commands that exceed a connection's input block, and for large blocking commands
  /// while they wait. A command that does not fit is refused.
  std::uint64_t long_input_bytes = std::uint64_t{1} << 30;
  ServiceIds services;
  std::vector<OwnService> own_services;
  /// It becomes the cluster's policy if the proxy that started last had another one.
  statemachine::kv::EvictionPolicy eviction_policy{};
  bool is_durable = false;  // The acceptors write their votes to disk.
  /// The default user has this password, or none if it is empty, until ACL SETUSER changes that
  /// user.
  std::string password;                 // It is the one at the start; see SharedState::password.
  std::string password_file;            // If one is named, the proxy follows its changes.
  bool overrides_default_user = false;  // The password holds even then, with all rights.
  bool trusts_stale_users = false;      // See may_be_revoked().
  TlsFiles tls;                         // If any file is named, both ports accept only TLS.
  std::optional<SentinelOptions> sentinel;
  /// It carries the cluster's time between two readings, and outlives the proxy.
  const consensus::HostClock* clock = &consensus::system_host_clock();
};

struct SharedState {
  /// Returns whether every write is synced to disks before it is answered.
  bool is_durable() const { return options.is_durable && is_replicated; }
  std::string listen_address() const { return dataplane::with_port(options.address, port); }
  std::atomic<std::uint32_t>& clients_open(bool is_sentinel) {
    return is_sentinel ? sentinel_clients_open : redis_clients_open;
  }
  /// Returns how many more clients the Sentinel port or the Redis port takes.
  std::uint32_t room_for_clients(bool is_sentinel) {
    const std::uint32_t limit =
        is_sentinel ? options.connections_max() - options.clients_max : settings.clients_max();
    return limit - std::min(limit, clients_open(is_sentinel).load());
  }

  // These are constant once the threads run.
  const ProxyOptions options;
  const bool is_replicated = true;  // false in the client-server mode
  const std::string run_id{};       // It differs after every start, so tools notice a restart.
  const std::int64_t started_unix_seconds = 0;
  std::uint16_t port = 0;           // on which the proxy listens
  std::uint16_t sentinel_port = 0;  // 0 if it has none
  PerThread<ThreadState> threads{};
  const dataplane::Registry* registry = nullptr;  // of the process, if it has one

  // These change only under a ThreadPause.
  Settings settings{options.clients_max, options.idle_timeout_seconds};
  std::string password = options.password;
  std::string sentinel_password = options.sentinel ? options.sentinel->password : "";
  ReportedRole role_while_ready{.is_master = true};
  std::shared_ptr<const ClusterSettings> cluster_settings{};
  std::int64_t slow_log_id_first = 0;  // Older entries count as deleted.

  /// A thread begins no turn while this is not 0, so that ThreadPause soon finds a gap. The load in
  /// ProxyThread::poll() pairs with ThreadPause's changes, and the gaps order everything else.
  std::atomic<std::uint32_t> pauses_wanted{0};
  std::mutex pause_mutex{};
  /// Proxy::begin_stop() sets it, and every thread loads it in each turn. It publishes nothing.
  std::atomic<bool> is_stopping{false};
  /// Whether clients may find another proxy through a Sentinel. Sentinel::poll() stores it, and
  /// HealthMonitor loads it. It publishes nothing.
  std::atomic<bool> has_alternative{false};
  /// Whether another Sentinel takes this proxy for the master. Sentinel::poll() stores it, and
  /// HealthMonitor loads it. It publishes nothing.
  std::atomic<bool> is_named_by_peer{false};
  /// Whether its own Sentinel names this proxy. Sentinel::poll() stores it, and Proxy::is_master()
  /// loads it. It publishes nothing.
  std::atomic<bool> is_master{false};
  /// Whether the cluster has been founded anew. A ProxyThread stores it, and
  /// Proxy::has_outlived_cluster() loads it. It publishes nothing.
  std::atomic<bool> has_outlived_cluster{false};
  /// Whether a client has ever sent a blocking write. BlockedCommands stores it, and HealthMonitor
  /// loads it. It publishes nothing.
  std::atomic<bool> serves_job_queues{false};
  /// Each ReplyMemory adds what it uses in coarse steps, and reads the sum. It publishes nothing.
  std::atomic<std::uint32_t> reply_chunks_used{0};

  /// Only the Listener increments these two, and ProxyThread::destroy() decrements them on any
  /// thread. They publish nothing.
  alignas(64) std::atomic<std::uint32_t> redis_clients_open{0};
  std::atomic<std::uint32_t> sentinel_clients_open{0};
  SharedBudget long_input_budget{options.long_input_bytes};
  SharedBudget subscription_budget{kSubscriptionsMax};
  /// The store's limit as any thread has last heard it, or 0. ProxyThread::on_status() stores it
  /// and follow_store_limit() loads it. It publishes nothing.
  std::atomic<std::uint64_t> store_limit_bytes{0};
  /// record_call() increments it, and SLOWLOG reads it under a ThreadPause.
  std::atomic<std::int64_t> slow_log_id_next{0};

  /// SettingsSync stores and loads it on any thread. It publishes nothing.
  std::atomic<Nanos> settings_read_at{0};
  /// When the last reading that has succeeded was sent. SettingsSync stores it once the settings
  /// are applied under a ThreadPause, and may_be_revoked() loads it. It publishes nothing.
  std::atomic<Nanos> settings_confirmed_at{0};
  SettingsReadings settings_readings{};
  AclLog acl_log{};
  StoreHistory store_history{};
  statemachine::CauseTable overload_causes{};  // the costly commands that had to wait for a turn

  /// The first thread copies the sums of all threads' counters here.
  dataplane::Counters<ProxyCounter> totals{};
};

}  // namespace annulus::proxy
