#include "proxy/proxy.h"

#include <sys/resource.h>

#include <algorithm>
#include <cstdio>
#include <ctime>
#include <random>

namespace annulus::proxy {
namespace {

/// The first term is for log files, transports and epoll, and the second for the metrics port.
constexpr std::uint32_t kOtherDescriptors = 64 + 32;
constexpr std::uint32_t kDescriptorsPerThread = 4;

/// Raises the limit on open files for the connections of both ports. If that fails, it lowers their
/// limits, first that of the Sentinel port, which keeps an eighth of the files.
ProxyOptions fit_descriptor_limit(ProxyOptions options, std::size_t threads) {
  const rlim_t others = kOtherDescriptors + kDescriptorsPerThread * (threads - 1);
  options.clients_max = std::max(options.clients_max, 1u);
  const rlim_t wanted = options.connections_max() + others;
  rlimit limit{};
  if (getrlimit(RLIMIT_NOFILE, &limit) != 0 || limit.rlim_cur >= wanted) return options;
  limit.rlim_cur = std::min(wanted, limit.rlim_max);
  if (setrlimit(RLIMIT_NOFILE, &limit) != 0) getrlimit(RLIMIT_NOFILE, &limit);
  auto usable = static_cast<std::uint32_t>(std::max(limit.rlim_cur, others + 2) - others);
  if (options.sentinel) {
    const std::uint32_t spare = usable - std::min(usable, options.clients_max);
    std::uint32_t& sentinel_max = options.sentinel->clients_max;
    sentinel_max = std::min(sentinel_max, std::max({spare, usable / 8, 1U}));
    usable -= sentinel_max;
  }
  if (usable >= options.clients_max) return options;
  std::fprintf(stderr,
               "warning: the proxy lowers maxclients from %u to %u; raise the limit of open files "
               "(ulimit -Hn) to %s\n",
               options.clients_max, usable, std::to_string(wanted).c_str());
  options.clients_max = usable;
  return options;
}

std::string random_run_id() {
  std::random_device random;
  std::string id(40, '0');
  for (char& digit : id) digit = "0123456789abcdef"[random() % 16];
  return id;
}

}  // namespace

Proxy::Proxy(const ProxyOptions& options, std::span<const ThreadClient> clients,
             const consensus::Configuration& configuration)
    : shared_{.options = fit_descriptor_limit(options, clients.size()),
              .is_replicated = !clients.front().options.client_server,
              .run_id = random_run_id(),
              .started_unix_seconds = std::time(nullptr)} {
  shared_.cluster_settings = std::make_shared<const ClusterSettings>(ClusterSettings{
      .own_default_user = std::make_shared<const User>(User::with_all_rights(options.password)),
      .overrides_default_user = options.overrides_default_user,
      .is_known = options.services.kv == 0});
  // The parts of a thread ask how many threads there are when they are made.
  while (states_.size() < clients.size()) states_.emplace_back(shared_);
  listener_ = std::make_unique<Listener>(states_.front());
  for (std::size_t i = 0; i < clients.size(); ++i) {
    threads_.push_back(std::make_unique<ProxyThread>(
        states_[i], parts_, i == 0 ? listener_.get() : nullptr, clients[i], configuration));
  }
}

Result<std::unique_ptr<Proxy>> Proxy::create(const ProxyOptions& options,
                                             std::span<const ThreadClient> clients,
                                             const consensus::Configuration& configuration) {
  CHECK(!clients.empty());
  std::unique_ptr<Proxy> proxy(new Proxy(options, clients, configuration));
  if (Status listening = proxy->listener_->open(); !listening) return listening.error();
  for (const auto& thread : proxy->threads_) {
    if (Status opened = thread->open(); !opened) return opened.error();
  }
  return proxy;
}

void Proxy::begin_stop() {
  shared_.is_stopping.store(true, std::memory_order_relaxed);
  for (ConnectionTable* table : parts_.tables) table->wake();
}

bool Proxy::is_drained() const {
  return std::ranges::all_of(states_, [](const ThreadState& state) {
    return state.is_drained.load(std::memory_order_relaxed);
  });
}

}  // namespace annulus::proxy
