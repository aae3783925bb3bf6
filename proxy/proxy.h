// The Redis protocol front end, as a stage that one core polls. It has state at three levels:
// Proxy owns what exists once (SharedState and the Listener), a ProxyThread serves its own
// connections through its own client of the cluster, and a Connection is one Redis client.
#pragma once

#include <cstdint>
#include <memory>

#include "dataplane/stage.h"
#include "proxy/proxy_thread.h"

namespace annulus::proxy {

class Proxy final : public dataplane::Stage {
 public:
  /// Listens at once. `transport` is the client's; both live on the proxy's core.
  static Result<std::unique_ptr<Proxy>> create(const ProxyOptions& options,
                                               const statemachine::ClientOptions& client_options,
                                               const consensus::Configuration& configuration,
                                               dataplane::Transport& transport);

  dataplane::PollResult poll(Nanos now, std::uint32_t budget) override {
    return thread_.poll(now, budget);
  }
  const char* name() const override { return "proxy"; }
  int wait_descriptor() const override { return thread_.wait_descriptor(); }

  std::uint16_t port() const { return shared_.port; }
  const statemachine::PartitionedClient& client() const { return thread_.client(); }
  /// See Client::touch_memory().
  void touch_memory() { thread_.touch_memory(); }
  const dataplane::Counters<ProxyCounter>& counters() const { return shared_.counters; }
  /// Returns null without TLS.
  const TlsReloader* tls_reloader() const { return listener_.tls_reloader(); }

 private:
  Proxy(const ProxyOptions& options, const statemachine::ClientOptions& client_options,
        const consensus::Configuration& configuration, dataplane::Transport& transport);

  SharedState shared_;
  Listener listener_{shared_};
  ProxyThread thread_;
};

}  // namespace annulus::proxy
