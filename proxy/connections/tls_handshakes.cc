#include "proxy/connections/tls_handshakes.h"

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <unistd.h>

#include <array>
#include <cerrno>
#include <cstdio>
#include <cstring>
#include <utility>

#include "dataplane/hosts/socket_address.h"

namespace annulus::proxy {
namespace {

/// The first byte that every TLS client sends. No Redis command begins with it.
constexpr char kHandshakeRecord = 0x16;
constexpr std::string_view kTlsRequired =
    "-ERR this port requires TLS; connect with redis-cli --tls or a rediss:// URL\r\n";
constexpr Nanos kRefusalLogInterval = 10 * kSecond;
constexpr std::uint32_t kTimeoutsPerTurn = 64;

void enable_tcp_option(int descriptor, int option) {
  const int one = 1;
  setsockopt(descriptor, IPPROTO_TCP, option, &one, sizeof(one));
}

std::string client_address(int descriptor) {
  const auto peer = dataplane::SocketAddress::peer_of(descriptor);
  return peer.empty() ? "a client" : peer.text();
}

}  // namespace

void close_after_refusal(int descriptor) {
  // Closing with unread input resets the connection, and the client may then lose the reason.
  std::array<char, 16'384> unread;
  recv(descriptor, unread.data(), unread.size(), MSG_DONTWAIT);
  close(descriptor);
}

Result<std::unique_ptr<TlsHandshakes>> TlsHandshakes::create(
    const TlsFiles& files, dataplane::Counters<ProxyCounter>& counters) {
  auto reloader = TlsReloader::start(files);
  if (!reloader) return reloader.error();
  std::unique_ptr<TlsHandshakes> made(new TlsHandshakes(std::move(reloader).value(), counters));
  if (made->epoll_.get() < 0) {
    return Error{std::string("proxy: cannot create an epoll set: ") + std::strerror(errno) +
                 "; raise the limit of open files"};
  }
  return made;
}

TlsHandshakes::TlsHandshakes(std::unique_ptr<TlsReloader> reloader,
                             dataplane::Counters<ProxyCounter>& counters)
    : reloader_(std::move(reloader)), counters_(counters), epoll_(epoll_create1(EPOLL_CLOEXEC)) {}

TlsHandshakes::~TlsHandshakes() {
  for (const auto& entry : pending_) close(entry.second.descriptor);
}

void TlsHandshakes::add(int descriptor, Nanos now) {
  enable_tcp_option(descriptor, TCP_NODELAY);
  const auto entry =
      pending_.emplace(id_next_++, Pending{descriptor, now + kTimeout, nullptr}).first;
  counters_[ProxyCounter::kTlsHandshakesOpen].set(pending_.size());
  if (!watch(entry, EPOLL_CTL_ADD, EPOLLIN)) drop(entry, ProxyCounter::kRefuseNoDescriptor);
}

Nanos TlsHandshakes::deadline() const {
  return pending_.empty() ? kNever : pending_.begin()->second.deadline;
}

std::vector<TlsHandshakes::Established> TlsHandshakes::poll(Nanos now) {
  std::vector<Established> established;
  std::array<epoll_event, kStepsPerTurn> events;
  const int count =
      pending_.empty() ? 0 : epoll_wait(epoll_.get(), events.data(), kStepsPerTurn, 0);
  busy_ = count == kStepsPerTurn;
  for (int i = 0; i < count; ++i) {
    const std::uint64_t id = events[static_cast<std::size_t>(i)].data.u64;
    const auto entry = pending_.find(id);
    CHECK(entry != pending_.end());
    if (!step(entry, now)) continue;
    counters_[ProxyCounter::kTlsHandshakes].add();
    established.push_back({entry->second.descriptor, std::move(entry->second.stream)});
    forget(entry);
  }
  for (std::uint32_t i = 0; i < kTimeoutsPerTurn && deadline() <= now; ++i) {
    refuse(pending_.begin(), ProxyCounter::kTlsRefuseTimeout,
           "it did not complete the handshake within " + std::to_string(kTimeout / kSecond) + " s",
           now);
  }
  return established;
}

/// Looks at the client's first byte. Returns false if there is no stream, and then `entry` may be
/// gone.
bool TlsHandshakes::begin_stream(Table::iterator entry, Nanos now) {
  Pending& pending = entry->second;
  char first = 0;
  const ssize_t got = recv(pending.descriptor, &first, 1, MSG_PEEK);
  if (got < 0 && (errno == EAGAIN || errno == EINTR)) return false;
  if (got <= 0) {
    drop(entry, ProxyCounter::kTlsAbandoned);
    return false;
  }
  if (first != kHandshakeRecord) {
    send(pending.descriptor, kTlsRequired.data(), kTlsRequired.size(), MSG_NOSIGNAL);
    refuse(entry, ProxyCounter::kTlsRefusePlaintext, "it does not use TLS", now);
    return false;
  }
  pending.stream = TlsStream::create(reloader_->context(), pending.descriptor);
  if (pending.stream != nullptr) return true;
  refuse(entry, ProxyCounter::kTlsRefuseHandshake, "the proxy is out of memory", now);
  return false;
}

/// Returns whether the handshake is complete. If it is not, `entry` may be gone.
bool TlsHandshakes::step(Table::iterator entry, Nanos now) {
  if (entry->second.stream == nullptr && !begin_stream(entry, now)) return false;
  TlsStream& stream = *entry->second.stream;
  const TlsOutcome outcome = stream.handshake();
  switch (outcome) {
    case TlsOutcome::kDone:
      // Nothing answers the client's last message in TLS 1.3, and a client without TCP_NODELAY
      // holds its first command back until that message is acknowledged.
      enable_tcp_option(entry->second.descriptor, TCP_QUICKACK);
      return true;
    case TlsOutcome::kMore:
    case TlsOutcome::kNeedsInput:
    case TlsOutcome::kNeedsRoom:
      if (!watch(entry, EPOLL_CTL_MOD, outcome == TlsOutcome::kNeedsRoom ? EPOLLOUT : EPOLLIN)) {
        drop(entry, ProxyCounter::kRefuseNoDescriptor);
      }
      break;
    case TlsOutcome::kEnded:
    case TlsOutcome::kReset:
      drop(entry, ProxyCounter::kTlsAbandoned);
      break;
    case TlsOutcome::kBadCertificate:
      refuse(entry, ProxyCounter::kTlsRefuseCertificate,
             "it has no certificate that the clients' CA has signed (" + stream.failure() + ")",
             now);
      break;
    case TlsOutcome::kProtocolError:
      refuse(entry, ProxyCounter::kTlsRefuseHandshake,
             "the handshake failed (" + stream.failure() + ")", now);
      break;
  }
  return false;
}

bool TlsHandshakes::watch(Table::iterator entry, int operation, std::uint32_t events) {
  epoll_event event{};
  event.events = events;
  event.data.u64 = entry->first;
  return epoll_ctl(epoll_.get(), operation, entry->second.descriptor, &event) == 0;
}

void TlsHandshakes::refuse(Table::iterator entry, ProxyCounter counter, const std::string& reason,
                           Nanos now) {
  if (now >= log_again_at_) {
    log_again_at_ = now + kRefusalLogInterval;
    std::fprintf(stderr, "warning: the TLS port closed the connection of %s: %s\n",
                 client_address(entry->second.descriptor).c_str(), reason.c_str());
  }
  drop(entry, counter);
}

void TlsHandshakes::drop(Table::iterator entry, ProxyCounter counter) {
  const int descriptor = entry->second.descriptor;
  counters_[counter].add();
  forget(entry);
  close_after_refusal(descriptor);
}

void TlsHandshakes::forget(Table::iterator entry) {
  // Closing alone would leave it in the set while a forked child still has the socket.
  epoll_ctl(epoll_.get(), EPOLL_CTL_DEL, entry->second.descriptor, nullptr);
  pending_.erase(entry);
  counters_[ProxyCounter::kTlsHandshakesOpen].set(pending_.size());
}

}  // namespace annulus::proxy
