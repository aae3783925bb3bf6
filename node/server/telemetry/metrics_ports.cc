#include "node/server/telemetry/metrics_ports.h"

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/socket.h>
#include <sys/un.h>

#include <algorithm>
#include <cerrno>
#include <cstdio>
#include <cstring>
#include <thread>
#include "dataplane/hosts/resolver.h"
#include "dataplane/hosts/socket_address.h"
#include "node/server/process/sockets.h"

namespace annulus::tools {
namespace {

using dataplane::Descriptor;
using dataplane::Endpoint;

constexpr int kClaimsMax = 64;
constexpr int kFallbackPorts = 16;
constexpr int kPortMax = 65'535;
constexpr std::chrono::milliseconds kRefreshEvery{100};
constexpr std::chrono::seconds kReleasedWithin{2};

/// On failure the descriptor is -1, and errno has the reason.
Descriptor listen_at(const Endpoint& endpoint) {
  const auto address = dataplane::SocketAddress::of(endpoint);
  Descriptor listener = address.open_tcp(SOCK_NONBLOCK);
  if (listener.get() < 0) return {};
  const int on = 1;
  setsockopt(listener.get(), SOL_SOCKET, SO_REUSEADDR, &on, sizeof on);
  // A connection whose request is late waits in the kernel, where newer ones do not push it out.
  const int defer_seconds = 1;
  setsockopt(listener.get(), IPPROTO_TCP, TCP_DEFER_ACCEPT, &defer_seconds, sizeof defer_seconds);
  if (!address.bind(listener.get()) || listen(listener.get(), SOMAXCONN) != 0) return {};
  return listener;
}

/// A claim is an abstract socket named after a `metrics` setting. The kernel frees the name however
/// its process ends, and keeps the names of each network namespace apart, as it does ports.
sockaddr_un claim_address(const Endpoint& configured, int number) {
  sockaddr_un address{};
  address.sun_family = AF_UNIX;
  const std::string name =
      "annulus-metrics-" + dataplane::to_string(configured) + "-" + std::to_string(number);
  name.copy(address.sun_path + 1, sizeof address.sun_path - 1);
  return address;
}

Descriptor make_claim(const Endpoint& configured) {
  Descriptor claim(socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0));
  for (int number = 0; number < kClaimsMax; ++number) {
    if (bind_to(claim, claim_address(configured, number))) break;
  }
  return claim;
}

/// How many running processes have this setting.
int count_claims(const Endpoint& configured) {
  const Descriptor probe(socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0));
  int claims = 0;
  for (int number = 0; number < kClaimsMax; ++number) {
    if (connect_to(probe, claim_address(configured, number))) ++claims;
  }
  return claims;
}

}  // namespace

Status MetricsPorts::open(const MetricsAddress& address) {
  const Result<Endpoint> resolved = dataplane::resolve(address.configured);
  if (!resolved) return Error{"'metrics' in [process]: " + resolved.error().message};
  endpoint_ = configured_ = *resolved;
  if (configured_.port == 0) return {};
  claim_ = make_claim(configured_);
  shared_ = count_claims(configured_) > 1;
  if (configured_.port + address.position <= kPortMax) endpoint_.port += address.position;
  if (!shared_ && count_claims(endpoint_) != 0) endpoint_ = configured_;
  const auto deadline = std::chrono::steady_clock::now() + kReleasedWithin;
  while ((listener_ = listen_at(endpoint_)).get() < 0) {
    if (errno != EADDRINUSE || std::chrono::steady_clock::now() >= deadline) {
      return listen_at_next_free();
    }
    std::this_thread::sleep_for(std::chrono::milliseconds(10));
  }
  refresh();
  return {};
}

Status MetricsPorts::listen_at_next_free() {
  const Endpoint wanted = endpoint_;
  const int last = std::min(configured_.port + kFallbackPorts - 1, kPortMax);
  for (int port = configured_.port; errno == EADDRINUSE && port <= last; ++port) {
    endpoint_.port = static_cast<std::uint16_t>(port);
    listener_ = listen_at(endpoint_);
    if (listener_.get() < 0) continue;
    (void)std::fprintf(stderr,
                       "warning: the metrics address %s is in use, so this process uses port %d, "
                       "which may differ at the next start; set 'metrics' in [process] to a free "
                       "port\n",
                       dataplane::to_string(wanted).c_str(), port);
    return {};
  }
  return Error{"cannot listen at the metrics address " + dataplane::to_string(wanted) + " (" +
               std::strerror(errno) +
               "); set 'metrics' in [process] to an address of this machine and a free port"};
}

void MetricsPorts::refresh() {
  const auto now = std::chrono::steady_clock::now();
  if (shared_ || endpoint_ == configured_ || now < refresh_at_) return;
  refresh_at_ = now + kRefreshEvery;
  shared_ = count_claims(configured_) > 1;
  if (shared_) {
    configured_listener_ = {};
    return;
  }
  if (configured_listener_.get() < 0) configured_listener_ = listen_at(configured_);
  if (configured_listener_.get() >= 0 && count_claims(endpoint_) != 0) use_configured_port();
}

/// Gives endpoint_ to the process that has it as its own setting.
void MetricsPorts::use_configured_port() {
  listener_ = std::exchange(configured_listener_, {});
  endpoint_ = configured_;
  std::printf("metrics http://%s/metrics\n", dataplane::to_string(endpoint_).c_str());
}

std::vector<int> MetricsPorts::listeners() const {
  std::vector<int> all = {listener_.get(), configured_listener_.get()};
  std::erase(all, -1);
  return all;
}

}  // namespace annulus::tools
