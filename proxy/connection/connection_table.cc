#include "proxy/connection/connection_table.h"

#include <netinet/tcp.h>
#include <sys/epoll.h>

#include <array>
#include <cerrno>
#include <cstring>

namespace annulus::proxy {
namespace {

// An event has a connection's index in its lower half, and part of its id in the upper half, which
// tells it from an earlier connection. These two values are not those of connections.
constexpr std::uint32_t kListenerEvent = kNone;
constexpr std::uint32_t kWakeEvent = kNone - 1;

void set_option(int descriptor, int level, int option, int value) {
  setsockopt(descriptor, level, option, &value, sizeof(value));
}

}  // namespace

Error system_error(const std::string& what, const std::string& fix) {
  return Error{"proxy: " + what + ": " + std::strerror(errno) + "; " + fix};
}

ConnectionTable::~ConnectionTable() {
  if (!input_blocks_.empty()) munmap(input_blocks_.data(), input_blocks_.size());
}

Status ConnectionTable::open() {
  // A page of a connection's block is touched only when a command arrives in pieces.
  const std::size_t bytes = connections_.size() * InputBuffer::kBlockBytes;
  void* const blocks = mmap(nullptr, bytes, PROT_READ | PROT_WRITE,
                            MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
  if (blocks == MAP_FAILED) {
    return system_error(
        "cannot reserve input memory for " + std::to_string(connections_.size()) + " connections",
        "lift the limit on address space (ulimit -v unlimited), or allow "
        "overcommit (sysctl -w vm.overcommit_memory=1)");
  }
  input_blocks_ = {static_cast<char*>(blocks), bytes};
  for (std::uint32_t i = shared_.options.clients_max; i-- > 0;) {
    connections_[i].index = i;
    connections_[i].input = InputBuffer(&input_blocks_[std::size_t{i} * InputBuffer::kBlockBytes]);
    free_.push_back(&connections_[i]);
  }
  epoll_ = dataplane::Descriptor(epoll_create1(EPOLL_CLOEXEC));
  if (epoll_.get() >= 0) return {};
  return system_error("cannot create a socket", "raise the limit of open files");
}

void ConnectionTable::watch(int descriptor, bool is_listener) {
  epoll_event event{EPOLLIN, {.u64 = is_listener ? kListenerEvent : kWakeEvent}};
  epoll_ctl(epoll_.get(), EPOLL_CTL_ADD, descriptor, &event);
}

void ConnectionTable::unwatch(int descriptor) {
  epoll_ctl(epoll_.get(), EPOLL_CTL_DEL, descriptor, nullptr);
}

ConnectionTable::Events ConnectionTable::poll_events() {
  std::array<epoll_event, 256> events;
  const int count = epoll_wait(epoll_.get(), events.data(), events.size(), 0);
  Events found{.count = static_cast<std::uint32_t>(std::max(count, 0))};
  for (const epoll_event& event : std::span(events).first(found.count)) {
    const auto index = static_cast<std::uint32_t>(event.data.u64);
    found.can_accept |= index == kListenerEvent;
    if (index >= kWakeEvent) continue;
    Connection& connection = connections_[index];
    if (static_cast<std::uint32_t>(connection.id) != event.data.u64 >> 32) continue;
    const bool hung_up = (event.events & (EPOLLRDHUP | EPOLLHUP | EPOLLERR)) != 0;
    if (hung_up || (event.events & EPOLLIN) || connection.read_needs_room) {
      connection.readable = true;
      connection.hung_up |= hung_up;
      ready_.push(connection);
    }
    if (connection.hung_up && connection.waiter != 0) {
      close_after_replies(connection, ProxyCounter::kCloseByClient);
    }
    if (event.events & (EPOLLHUP | EPOLLERR)) abort(connection, ProxyCounter::kCloseReset);
    if ((event.events & EPOLLOUT) && connection.write_blocked) {
      connection.write_blocked = false;
      dirty_.push(connection);
    }
  }
  return found;
}

Connection& ConnectionTable::admit(int descriptor, Nanos now) {
  Connection& connection = *free_.back();
  free_.pop_back();
  connection.descriptor = descriptor;
  connection.id = ++shared_.connection_id_last;
  connection.opened_at = connection.active_at = connection.waiting_since = now;
  socklen_t length = sizeof(connection.peer);
  getpeername(descriptor, reinterpret_cast<sockaddr*>(&connection.peer), &length);
  set_option(descriptor, IPPROTO_TCP, TCP_NODELAY, 1);
  // Keep-alive probes free the connection of a client that has vanished.
  set_option(descriptor, SOL_SOCKET, SO_KEEPALIVE, 1);
  set_option(descriptor, IPPROTO_TCP, TCP_KEEPIDLE, 60);
  set_option(descriptor, IPPROTO_TCP, TCP_KEEPINTVL, 20);
  set_option(descriptor, IPPROTO_TCP, TCP_KEEPCNT, 3);
  shared_.counters[ProxyCounter::kConnectionsAccepted].add();
  shared_.counters[ProxyCounter::kConnectionsOpen].add();
  epoll_event event{EPOLLIN | EPOLLOUT | EPOLLRDHUP | EPOLLET,
                    {.u64 = connection.id << 32 | connection.index}};
  if (epoll_ctl(epoll_.get(), EPOLL_CTL_ADD, descriptor, &event) != 0) {
    abort(connection, ProxyCounter::kCloseReset);
  }
  return connection;
}

void ConnectionTable::release(Connection& connection) {
  shared_.counters[connection.close_reason].add();
  dataplane::Counter& open = shared_.counters[ProxyCounter::kConnectionsOpen];
  open.set(open.get() - 1);
  connection = {.index = connection.index,
                .queued = connection.queued,
                .input = InputBuffer(connection.input.block())};
  free_.push_back(&connection);
}

void ConnectionTable::close_after_replies(Connection& connection, ProxyCounter reason) {
  if (connection.closing) return;
  connection.closing = true;
  connection.close_reason = reason;
  dirty_.push(connection);
  if (connection.waiter != 0) observer_->on_closing(connection);
}

void ConnectionTable::abort(Connection& connection, ProxyCounter reason) {
  connection.aborted = connection.closing = true;
  connection.close_reason = reason;
  dirty_.push(connection);
}

}  // namespace annulus::proxy
