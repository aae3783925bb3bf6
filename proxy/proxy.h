// The Redis protocol front end, as one stage for each of its threads. It has state at three levels:
// Proxy owns what exists once (SharedState and the Listener), a ProxyThread serves its own
// connections through its own client of the cluster, and a Connection is one Redis client.
#pragma once

#include <cstdint>
#include <deque>
#include <memory>
#include <span>
#include <vector>

#include "proxy/dispatch/proxy_thread.h"

namespace annulus::proxy {

class Proxy {
 public:
  /// Listens at once. The proxy has a thread for each of `clients`.
  static Result<std::unique_ptr<Proxy>> create(const ProxyOptions& options,
                                               std::span<const ThreadClient> clients,
                                               const consensus::Configuration& configuration);

  /// Different cores may poll these stages.
  std::span<const std::unique_ptr<ProxyThread>> threads() const { return threads_; }
  std::uint16_t port() const { return shared_.port; }
  std::uint16_t sentinel_port() const { return shared_.sentinel_port; }
  /// Lets INFO describe the workers of this process. Call it before the threads run.
  void set_registry(const dataplane::Registry& registry) { shared_.registry = &registry; }

  // Any thread may call these five.
  Health health() const { return proxy_health(shared_); }
  /// Returns whether its own Sentinel sends the clients to it.
  bool is_master() const { return shared_.is_master.load(std::memory_order_relaxed); }
  /// Returns whether its cluster has been founded anew. Only a new proxy serves that one.
  bool has_outlived_cluster() const {
    return shared_.has_outlived_cluster.load(std::memory_order_relaxed);
  }
  /// Makes the proxy unready. It finishes the commands in flight, and closes its connections.
  void begin_stop();
  /// Returns whether it has done so, or has found that the cluster will not let it.
  bool is_drained() const;

  /// Returns the sum over all threads.
  std::uint64_t count(ProxyCounter counter) const { return total_count(shared_, counter); }
  /// These are the same sums for a registry. With several threads they are some milliseconds old.
  const dataplane::Counters<ProxyCounter>& counters() const {
    return threads_.size() == 1 ? states_.front().counters : shared_.totals;
  }
  const statemachine::CauseTable& overload_causes() const { return shared_.overload_causes; }
  /// Returns null without TLS.
  const TlsReloader* tls_reloader() const { return listener_->tls_reloader(); }
  bool has_unusable_password_file() const { return listener_->has_unusable_password_file(); }

 private:
  Proxy(const ProxyOptions& options, std::span<const ThreadClient> clients,
        const consensus::Configuration& configuration);

  SharedState shared_;
  std::deque<ThreadState> states_;
  ThreadParts parts_;
  std::unique_ptr<Listener> listener_;
  std::vector<std::unique_ptr<ProxyThread>> threads_;
};

}  // namespace annulus::proxy
