#include "proxy/connections/connection_table.h"

#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include <array>
#include <cerrno>
#include <cstring>

#include "dataplane/loop_hints.h"
#include "dataplane/pages.h"

namespace annulus::proxy {
namespace {

// An event has a connection's index in its lower half, and part of its id in the upper half, which
// tells it from an earlier connection. These three values are not those of connections.
constexpr std::uint32_t kListenerEvent = kNone;
constexpr std::uint32_t kWakeEvent = kNone - 1;
constexpr std::uint32_t kMailboxEvent = kNone - 2;

/// A connection that holds more than this for an unfinished request has stalled unless it sends as
/// much again in time. A few bytes now and then do not count.
constexpr std::uint64_t kProgressBytes = 65'536;
constexpr Nanos kStallMax = 60 * kSecond;
constexpr Nanos kStallWhileShort = 5 * kSecond;

}  // namespace

Error system_error(const std::string& what, const std::string& fix) {
  return Error{"proxy: " + what + ": " + std::strerror(errno) + "; " + fix};
}

ConnectionTable::~ConnectionTable() {
  for (Arrival& arrival : mailbox_) arrival.connection.close_socket();
  if (!input_blocks_.empty()) munmap(input_blocks_.data(), input_blocks_.size());
}

Status ConnectionTable::open() {
  static_assert(InputBuffer::kBlockBytes % dataplane::kPageBytesMax == 0);
  // A page of a connection's block is touched only when a command arrives in pieces.
  const std::size_t bytes =
      std::size_t{state_.options.connections_max()} * InputBuffer::kBlockBytes;
  void* const blocks = mmap(nullptr, bytes, PROT_READ | PROT_WRITE,
                            MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
  if (blocks == MAP_FAILED) {
    return system_error("cannot reserve input memory for " +
                            std::to_string(state_.options.connections_max()) + " connections",
                        "lift the limit on address space (ulimit -v unlimited), or allow "
                        "overcommit (sysctl -w vm.overcommit_memory=1)");
  }
  input_blocks_ = {static_cast<char*>(blocks), bytes};
  epoll_ = dataplane::Descriptor(epoll_create1(EPOLL_CLOEXEC));
  wake_event_ = dataplane::Descriptor(eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK));
  // Each write is an edge, so the event is never read.
  epoll_event event{EPOLLIN | EPOLLET, {.u64 = kMailboxEvent}};
  if (epoll_ctl(epoll_.get(), EPOLL_CTL_ADD, wake_event_.get(), &event) == 0) return {};
  return system_error("cannot create a socket", "raise the limit of open files");
}

void ConnectionTable::watch(int descriptor, bool is_listener) {
  epoll_event event{EPOLLIN, {.u64 = is_listener ? kListenerEvent : kWakeEvent}};
  epoll_ctl(epoll_.get(), EPOLL_CTL_ADD, descriptor, &event);
}

void ConnectionTable::unwatch(int descriptor) {
  epoll_ctl(epoll_.get(), EPOLL_CTL_DEL, descriptor, nullptr);
}

/// The kernel's time goes into TCP and not into entering it, so multishot receives and batched
/// sends through io_uring are no faster than epoll.
ConnectionTable::Events ConnectionTable::poll_events(Nanos now) {
  if (dataplane::loop_hints.is_input_quiet) return {};
  std::array<epoll_event, 256> events;
  const int count = epoll_wait(epoll_.get(), events.data(), events.size(), 0);
  Events found{.count = static_cast<std::uint32_t>(std::max(count, 0))};
  for (const epoll_event& event : std::span(events).first(found.count)) {
    const auto index = static_cast<std::uint32_t>(event.data.u64);
    found.can_accept |= index == kListenerEvent;
    if (index == kMailboxEvent) admit_arrivals(now);
    if (index >= kMailboxEvent) continue;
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

ConnectionTable& ConnectionTable::least_loaded() {
  const auto load = [&](std::size_t i) { return tables_[i]->load_.load(); };
  std::size_t best = chosen_next_;
  for (std::size_t step = 1; step < tables_.size(); ++step) {
    const std::size_t other = (chosen_next_ + step) % tables_.size();
    if (load(other) < load(best)) best = other;
  }
  chosen_next_ = (best + 1) % tables_.size();
  return *tables_[best];
}

void ConnectionTable::hand_over(Arrival arrival, ConnectionTable& target, Nanos now) {
  ++target.load_;
  &target == this ? admit(std::move(arrival), now) : target.post(std::move(arrival));
}

void ConnectionTable::move(Connection& connection, ConnectionTable& target) {
  unwatch(connection.descriptor);
  std::string input(connection.input.stored());
  connection.input.release(state_.shared.long_input_budget);
  connection.has_moved = true;
  Connection& place = connections_[connection.index];
  Arrival arrival{std::move(connection), std::move(input)};
  vacate(place);
  state_.counters[ProxyCounter::kConnectionsMoved].add();
  ++target.load_;
  target.post(std::move(arrival));
}

void ConnectionTable::post(Arrival arrival) {
  {
    const std::lock_guard lock(mailbox_mutex_);
    mailbox_.push_back(std::move(arrival));
  }
  wake();
}

void ConnectionTable::wake() { eventfd_write(wake_event_.get(), 1); }

void ConnectionTable::admit_arrivals(Nanos now) {
  std::vector<Arrival> arrivals;
  {
    const std::lock_guard lock(mailbox_mutex_);
    arrivals.swap(mailbox_);
  }
  for (Arrival& arrival : arrivals) admit(std::move(arrival), now);
}

void ConnectionTable::admit(Arrival arrival, Nanos now) {
  if (free_.empty()) {
    CHECK(connections_.size() < state_.options.connections_max());
    const auto index = static_cast<std::uint32_t>(connections_.size());
    connections_.push_back(
        {.index = index,
         .input = InputBuffer(&input_blocks_[std::size_t{index} * InputBuffer::kBlockBytes])});
    free_.push_back(&connections_.back());
  }
  Connection& connection = *free_.back();
  free_.pop_back();
  arrival.connection.index = connection.index;
  arrival.connection.queued = connection.queued;
  arrival.connection.input = std::move(connection.input);
  connection = std::move(arrival.connection);
  connection.input.keep(arrival.input);
  connection.waiting_since = now;
  state_.counters[ProxyCounter::kConnectionsOpen].add();
  // No event announces what has been read already, here or inside the TLS stream.
  if (connection.readable || !arrival.input.empty()) ready_.push(connection);
  epoll_event event{EPOLLIN | EPOLLOUT | EPOLLRDHUP | EPOLLET,
                    {.u64 = connection.id << 32 | connection.index}};
  if (epoll_ctl(epoll_.get(), EPOLL_CTL_ADD, connection.descriptor, &event) != 0) {
    abort(connection, ProxyCounter::kCloseReset);
  }
}

void ConnectionTable::release(Connection& connection) {
  state_.counters[connection.close_reason].add();
  vacate(connection);
}

void ConnectionTable::vacate(Connection& connection) {
  dataplane::Counter& open = state_.counters[ProxyCounter::kConnectionsOpen];
  open.set(open.get() - 1);
  --load_;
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

void ConnectionTable::close_inactive(bool is_short_of_reply_memory, Nanos now) {
  if (now < close_inactive_at_) return;
  close_inactive_at_ = now + kSecond;
  close_idle(now);
  close_stalled(is_short_of_reply_memory, now);
}

/// A queued transaction lies in the memory for replies. Nothing of the request has been executed.
void ConnectionTable::close_stalled(bool is_short_of_reply_memory, Nanos now) {
  const bool is_short_of_input_memory =
      state_.shared.long_input_budget.left() < state_.options.long_input_bytes / 2;
  for (Connection& connection : connections_) {
    if (!connection.takes_commands()) continue;
    const std::size_t stored = connection.input.stored().size();
    const bool holds_input = stored > kProgressBytes && stored < connection.parser.needed();
    const bool holds_transaction = is_short_of_reply_memory && connection.pending == 0 &&
                                   connection.transaction.held_bytes() > kProgressBytes &&
                                   (stored == 0 || stored < connection.parser.needed());
    if ((!holds_input && !holds_transaction) || connection.progress_at == kNever ||
        connection.bytes_since_progress >= kProgressBytes) {
      connection.bytes_since_progress = 0;
      connection.progress_at = now;
      continue;
    }
    // If there is unread input, it is the proxy that does not go on.
    if (connection.readable && !connection.write_blocked) continue;
    const bool is_needed = holds_transaction || is_short_of_input_memory;
    if (now - connection.progress_at >= (is_needed ? kStallWhileShort : kStallMax)) {
      abort(connection, ProxyCounter::kCloseInputStalled);
    }
  }
}

void ConnectionTable::close_idle(Nanos now) {
  const Nanos timeout = state_.shared.settings.idle_timeout_seconds() * kSecond;
  if (timeout == 0) return;
  for (Connection& connection : connections_) {
    if (!connection.open() || connection.is_sentinel || connection.subscribes()) continue;
    const bool waits_for_proxy = connection.pending != 0 || connection.parked ||
                                 connection.is_waiting() || connection.queued.ready ||
                                 connection.queued.dirty || connection.is_held ||
                                 connection.is_monitor;
    if (waits_for_proxy || now <= connection.active_at + timeout) continue;
    connection.out.empty() ? close_after_replies(connection, ProxyCounter::kCloseIdle)
                           : abort(connection, ProxyCounter::kCloseIdle);
  }
}

}  // namespace annulus::proxy
