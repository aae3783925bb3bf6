#include "proxy/proxy.h"

#include <sys/resource.h>

#include <algorithm>

namespace annulus::proxy {
namespace {

constexpr std::uint32_t kOtherDescriptors = 64;  // for log files, transports and epoll

/// Raises the limit on open files for `clients_max` connections. If that fails, it lowers
/// `clients_max`.
ProxyOptions fit_descriptor_limit(ProxyOptions options) {
  options.clients_max = std::max(options.clients_max, 1u);
  const rlim_t wanted = options.clients_max + kOtherDescriptors;
  rlimit limit{};
  if (getrlimit(RLIMIT_NOFILE, &limit) != 0 || limit.rlim_cur >= wanted) return options;
  limit.rlim_cur = std::min(wanted, limit.rlim_max);
  if (setrlimit(RLIMIT_NOFILE, &limit) != 0) getrlimit(RLIMIT_NOFILE, &limit);
  const rlim_t usable = std::max<rlim_t>(limit.rlim_cur, kOtherDescriptors + 1);
  options.clients_max = static_cast<std::uint32_t>(usable - kOtherDescriptors);
  return options;
}

}  // namespace

Proxy::Proxy(const ProxyOptions& options, const statemachine::ClientOptions& client_options,
             const consensus::Configuration& configuration, dataplane::Transport& transport)
    : shared_{fit_descriptor_limit(options), !client_options.client_server},
      thread_(shared_, listener_, client_options, configuration, transport) {}

Result<std::unique_ptr<Proxy>> Proxy::create(const ProxyOptions& options,
                                             const statemachine::ClientOptions& client_options,
                                             const consensus::Configuration& configuration,
                                             dataplane::Transport& transport) {
  std::unique_ptr<Proxy> proxy(new Proxy(options, client_options, configuration, transport));
  if (Status listening = proxy->listener_.open(); !listening) return listening.error();
  if (Status opened = proxy->thread_.open(); !opened) return opened.error();
  return proxy;
}

}  // namespace annulus::proxy
