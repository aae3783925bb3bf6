#include "proxy/proxy.h"

#include <arpa/inet.h>
#include <netinet/in.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <utility>

namespace annulus::proxy {
namespace {

constexpr Nanos kSessionCheckInterval = 10 * kMillisecond;
/// Input of a transport that wakes nobody waits so long at most.
constexpr Nanos kBlindRestMax = 100 * kMicrosecond;
constexpr std::uint32_t kOtherDescriptors = 64;  // not connections: log files, transports, epoll
/// For commands that fit no value: as many as may be on their way at a time, and those sent whole
/// but not answered yet.
constexpr std::uint32_t kLongSessions = 4;
constexpr std::uint32_t kLongWindow = 16;
/// Of a reply, kept by the cluster for the case that it is lost with its replica.
constexpr std::uint32_t kReplyBytesKept = 64;
constexpr std::uint32_t kLongReplyBytesKept = 16'384;
constexpr std::uint32_t kServedPerTurnMax = 256;
/// No further connection is served in a turn that has taken so many commands: a few batches. What
/// their values were hashed and copied by is then still in the cache for those they go to on this
/// core, and the first clients have their replies while the next are served.
constexpr std::uint64_t kCommandsPerTurn = 192;

Error system_error(const std::string& what, const std::string& mend) {
  return Error{what + ": " + std::strerror(errno) + "; " + mend};
}

/// As many descriptors as `clients_max` connections need, or fewer connections.
std::uint32_t raise_descriptor_limit(std::uint32_t clients_max) {
  rlimit limit{};
  if (getrlimit(RLIMIT_NOFILE, &limit) != 0) return clients_max;
  const rlim_t wanted = clients_max + kOtherDescriptors;
  if (limit.rlim_cur < wanted) {
    limit.rlim_cur = std::min(wanted, limit.rlim_max);
    if (setrlimit(RLIMIT_NOFILE, &limit) != 0) getrlimit(RLIMIT_NOFILE, &limit);
  }
  if (limit.rlim_cur >= wanted) return clients_max;
  return limit.rlim_cur > kOtherDescriptors + 1
             ? static_cast<std::uint32_t>(limit.rlim_cur - kOtherDescriptors)
             : 1;
}

ProxyOptions effective(ProxyOptions options) {
  options.clients_max = raise_descriptor_limit(std::max(options.clients_max, 1u));
  return options;
}

statemachine::ClientOptions with_sessions(statemachine::ClientOptions client,
                                          const ProxyOptions& options) {
  const std::uint32_t sessions = options.sessions + kLongSessions +
                                 BlockedCommands::kSessions.sessions_max +
                                 HubClient::kSessions.sessions_max;
  client.sessions_max = std::max(client.sessions_max, 2 * sessions);
  client.session_window_max =
      std::max({client.session_window_max, options.session_window, HubClient::kSessions.window});
  client.streams = options.clients_max + 1;  // a connection is one, and one is nobody's
  return client;
}

}  // namespace

Proxy::Proxy(const ProxyOptions& options, const statemachine::ClientOptions& client_options,
             const consensus::Configuration& configuration, dataplane::Transport& transport)
    : options_(effective(options)),
      value_body_bytes_(statemachine::whole_body_bytes_max(client_options.value_bytes_max)),
      client_(with_sessions(client_options, options), configuration, transport, *this),
      transport_descriptor_(client_.wait_descriptor()),
      time_told_at_(client_.lanes().size(), kLongAgo),
      room_(options.services.kv),
      chunks_(options.output_chunks),
      // Every command outstanding, and as many that are answered but wait for an earlier one.
      slots_(2 * (options.sessions * options.session_window + kLongSessions * kLongWindow)),
      connections_(options_.clients_max),
      ready_(options_.clients_max),
      waiting_(options_.clients_max),
      waiting_long_(options_.clients_max),
      dirty_(options_.clients_max),
      stalled_(options_.clients_max),
      stalls_(options_.clients_max),
      paused_(options_.clients_max),
      local_(connections_, counters_),
      arguments_(std::make_unique<Arguments>()),
      request_(std::make_unique<Request>(options.services, time_)) {
  for (std::uint32_t i = 0; i < slots_.size(); ++i) give_back(i);
  for (std::uint32_t i = options_.clients_max; i-- > 0;) {
    connections_[i].index = i;
    connections_free_.push_back(i);
  }
}

Result<std::unique_ptr<Proxy>> Proxy::create(const ProxyOptions& options,
                                             const statemachine::ClientOptions& client_options,
                                             const consensus::Configuration& configuration,
                                             dataplane::Transport& transport) {
  std::unique_ptr<Proxy> proxy(new Proxy(options, client_options, configuration, transport));
  if (options.tls != TlsFiles{}) {
    auto handshakes = TlsHandshakes::create(options.tls, proxy->counters_);
    if (!handshakes) return handshakes.error();
    proxy->handshakes_ = std::move(handshakes).value();
  }
  if (Status listening = proxy->listen(); !listening) return listening.error();
  const statemachine::PartitionMap* const map = proxy->client_.map();
  proxy->local_.set_facts({options.address, proxy->port_, proxy->options_.clients_max,
                           client_options.client_server ? "client-server" : "replicated",
                           std::uint64_t{proxy->chunks_.count()} * Chunk::kBytes,
                           proxy->options_.password, map == nullptr ? 1 : map->partitions()});
  return proxy;
}

Status Proxy::listen() {
  const std::string place = options_.address + ":" + std::to_string(options_.port);
  // One block for each connection that may ever be; a page is touched when a command comes in
  // pieces.
  void* blocks = mmap(nullptr, std::size_t{options_.clients_max} * kInputStride,
                      PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
  if (blocks == MAP_FAILED) {
    return system_error("proxy: cannot reserve input memory for " +
                            std::to_string(options_.clients_max) + " connections",
                        "lift the limit on address space (ulimit -v unlimited), or allow "
                        "overcommit (sysctl -w vm.overcommit_memory=1)");
  }
  input_blocks_ = static_cast<char*>(blocks);
  sockaddr_in address{};
  address.sin_family = AF_INET;
  address.sin_port = htons(options_.port);
  if (inet_pton(AF_INET, options_.address.c_str(), &address.sin_addr) != 1) {
    return Error{"proxy: '" + options_.address +
                 "' is not an IPv4 address; write one such as 127.0.0.1 or 0.0.0.0"};
  }
  listener_ = socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
  epoll_ = epoll_create1(EPOLL_CLOEXEC);
  if (listener_ < 0 || epoll_ < 0) {
    return system_error("proxy: cannot create a socket", "raise the limit of open files");
  }
  const int one = 1;
  setsockopt(listener_, SOL_SOCKET, SO_REUSEADDR, &one, sizeof(one));
  if (options_.share_port) setsockopt(listener_, SOL_SOCKET, SO_REUSEPORT, &one, sizeof(one));
  if (bind(listener_, reinterpret_cast<sockaddr*>(&address), sizeof(address)) != 0 ||
      ::listen(listener_, 1'024) != 0) {
    return system_error("proxy: cannot listen on " + place,
                        "choose another port, or stop the program that holds it");
  }
  socklen_t length = sizeof(address);
  getsockname(listener_, reinterpret_cast<sockaddr*>(&address), &length);
  port_ = ntohs(address.sin_port);
  epoll_event event{};
  event.events = EPOLLIN;
  event.data.u64 = kNone;
  epoll_ctl(epoll_, EPOLL_CTL_ADD, listener_, &event);
  if (transport_descriptor_ >= 0) {
    event.data.u64 = kNone - 1;
    epoll_ctl(epoll_, EPOLL_CTL_ADD, transport_descriptor_, &event);
  }
  if (handshakes_ != nullptr) {
    event.data.u64 = kNone - 1;
    epoll_ctl(epoll_, EPOLL_CTL_ADD, handshakes_->wait_descriptor(), &event);
  }
  return {};
}

Proxy::~Proxy() {
  for (Connection& connection : connections_) {
    if (connection.open()) destroy(connection, ProxyCounter::kCloseShutdown);
  }
  if (listener_ >= 0) close(listener_);
  if (epoll_ >= 0) close(epoll_);
  if (input_blocks_ != nullptr) {
    munmap(input_blocks_, std::size_t{options_.clients_max} * kInputStride);
  }
}

char* Proxy::input_block(const Connection& connection) const {
  if (char* const memory = connection.long_input.data()) return memory;
  return input_blocks_ + std::size_t{connection.index} * kInputStride;
}

int Proxy::wait_descriptor() const { return epoll_; }

dataplane::PollResult Proxy::poll(Nanos now, std::uint32_t budget) {
  if (!started_) {
    started_ = true;
    local_.set_started(now);
    sessions_checked_at_ = now - kSessionCheckInterval;
  }
  if (now - sessions_checked_at_ >= kSessionCheckInterval) {
    sessions_checked_at_ = now;
    local_.server().statistics().sample(now);
    keep_sessions(sessions_, options_.sessions, options_.session_window, kReplyBytesKept, now);
    keep_sessions(long_sessions_, kLongSessions, kLongWindow, kLongReplyBytesKept, now);
    trim_memory(now);
  }
  if (std::exchange(repair_wanted_, false)) repair_time(now);
  std::uint32_t work = take_events(now);
  if (handshakes_ != nullptr) continue_handshakes(now);
  blocked_.poll(now);
  subscribers_.poll(now);
  publishers_.poll(sessions_.handles, now);
  retry_waiting(waiting_, now);
  retry_waiting(waiting_long_, now);
  work += serve_publishers(now);
  work += serve_ready(now);
  watch_time(now);
  if (level_.wants_probe()) probe_level(now);
  const dataplane::PollResult client = client_.poll(now, budget);
  local_.set_acceptors(client_.acceptors());
  work += client.work + dirty_.size();
  flush_dirty(now);
  drop_stalled(now);
  resume_paused();
  return {work, next_deadline(now, client.deadline)};
}

Nanos Proxy::next_deadline(Nanos now, Nanos client_deadline) const {
  if (!ready_.empty() || !dirty_.empty()) return now;
  Nanos deadline = std::min(client_deadline, sessions_checked_at_ + kSecond);
  deadline = std::min(
      {deadline, blocked_.deadline(now), subscribers_.deadline(now), publishers_.deadline(now)});
  for (const IndexQueue* waiting : {&waiting_, &waiting_long_}) {
    if (waiting->empty()) continue;
    deadline = std::min(deadline, connections_[waiting->front()].waiting_since + options_.deadline);
  }
  if (!stalled_.empty() && room_is_short()) {
    deadline = std::min(deadline, stalls_[stalled_.front()].since + options_.output_stall);
  }
  if (handshakes_ != nullptr) deadline = std::min(deadline, handshakes_->deadline());
  if (transport_descriptor_ < 0) deadline = std::min(deadline, now + kBlindRestMax);
  return std::min(deadline, accept_again_at_);
}

/// Gives back the memory that long replies and commands have touched.
void Proxy::trim_memory(Nanos now) {
  if (now - memory_trimmed_at_ < kSecond) return;
  if (placed_.capacity() > kInputStride) placed_ = std::vector<std::byte>();
  if (chunks_.trim()) memory_trimmed_at_ = now;
}

/// Opens the sessions, and replaces those that the cluster forgot.
void Proxy::keep_sessions(Sessions& sessions, std::uint32_t count, std::uint32_t window,
                          std::uint32_t reply_bytes, Nanos now) {
  for (statemachine::SessionHandle& session : sessions.handles) {
    const statemachine::SessionState state = client_.session_state(session);
    if (state == statemachine::SessionState::kReady ||
        state == statemachine::SessionState::kOpening) {
      continue;
    }
    if (state != statemachine::SessionState::kClosed) client_.close_session(session, now);
    session = sessions.handles.back();
    sessions.handles.pop_back();
    sessions.next = 0;
    break;  // the rest is looked at next time
  }
  while (sessions.handles.size() < count) {
    auto opened = client_.open_session(window, reply_bytes);
    if (!opened) return;
    counters_[ProxyCounter::kSessionsOpened].add();
    sessions.handles.push_back(*opened);
  }
}

/// Connections that the cluster made wait, in the order in which they began to.
void Proxy::retry_waiting(IndexQueue& waiting, Nanos now) {
  while (!waiting.empty()) {
    Connection& connection = connections_[waiting.front()];
    if (connection.open() && !connection.closing) {
      if (now - connection.waiting_since >= options_.deadline) connection.refuse_next = true;
      connection.in_waiting = false;
      const std::uint64_t before = counters_[ProxyCounter::kCommandsReplicated].get();
      const Progress progress = serve(connection, now);
      if (progress == Progress::kWaiting) {
        const bool taken = counters_[ProxyCounter::kCommandsReplicated].get() != before;
        if (taken) connection.waiting_since = now;
        connection.in_waiting = true;
        IndexQueue& wanted = queue_of(connection);
        if (&wanted == &waiting) return;
        waiting.pop();
        wanted.push(connection.index);
        continue;
      }
    }
    connection.in_waiting = false;
    waiting.pop();
  }
}

/// Those who have waited come before new publishers, and queue behind each other if they have more.
std::uint32_t Proxy::serve_publishers(Nanos now) {
  std::uint32_t served = 0;
  for (; Connection* const connection = publishers_.release(now); ++served) {
    outlet_->resume(*connection);
    serve_or_queue(*connection, now);
  }
  return served;
}

std::uint32_t Proxy::serve_ready(Nanos now) {
  const auto taken = [this] {
    return counters_[ProxyCounter::kCommandsReplicated].get() +
           counters_[ProxyCounter::kCommandsLocal].get();
  };
  const std::uint64_t enough = taken() + kCommandsPerTurn;
  const std::uint32_t count = std::min(ready_.size(), kServedPerTurnMax);
  std::uint32_t served = 0;
  for (; served < count && taken() < enough; ++served) {
    Connection& connection = connections_[ready_.front()];
    ready_.pop();
    connection.in_ready = false;
    serve_or_queue(connection, now);
  }
  return served;
}

void Proxy::serve_or_queue(Connection& connection, Nanos now) {
  if (!connection.open() || connection.closing || connection.in_waiting) return;
  if (serve(connection, now) != Progress::kWaiting) return;
  counters_[ProxyCounter::kBackPressure].add();
  connection.in_waiting = true;
  connection.waiting_since = now;
  queue_of(connection).push(connection.index);
}

}  // namespace annulus::proxy
