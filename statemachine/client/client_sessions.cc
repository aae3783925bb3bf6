#include "statemachine/client/client_sessions.h"

#include <algorithm>
#include <bit>
#include <cstring>
#include <string>

#include "statemachine/sessions/session_names.h"

namespace annulus::statemachine {
namespace {

/// So many sessions are checked for a due keep-alive in one turn.
constexpr std::uint32_t kSessionsPerTurn = 1'024;
/// The wait after a keep-alive found no batch. It is short, because many more may be due.
constexpr Nanos kKeepAliveAgain = kMillisecond;
/// A session asks again after this time while the client knows of no level that is served.
constexpr Nanos kReopenInterval = 20 * kMillisecond;
constexpr Nanos kGroupProbeInterval = 200 * kMillisecond;

std::string explain_refused_name(CommandStatus status) {
  switch (status) {
    case CommandStatus::kTryAgain:
      return "another client has opened or closed the name, or the cluster has been restored; "
             "call open_named_session() only if this client is to take over";
    case CommandStatus::kNoSpace:
      return "the cluster has " + std::to_string(kSessionNamesMax) +
             " names already; open those that are no longer used, and call close_name()";
    case CommandStatus::kRefused:
      return "the window needs too much memory for replies; lower it, or reply_bytes";
    default:
      return "the cluster's session table is full; close sessions, or raise 'sessions' or "
             "'session_memory_mb' in [limits]";
  }
}

}  // namespace

ClientSessions::ClientSessions(ClientContext& context)
    : context_(context),
      writes_keep_alive_(context.options.map == nullptr &&
                         context.options.partitions == consensus::kAllPartitions),
      sessions_(context.options.sessions_max),
      words_((context.options.session_window_max + 63) / 64),
      answered_(sessions_.size() * words_),
      queue_(sessions_.size()) {
  const std::uint32_t window_max = context.options.session_window_max;
  CHECK(!sessions_.empty() && std::has_single_bit(window_max) && window_max <= kSessionWindowMax);
  for (std::uint32_t i = context.options.sessions_max; i-- != 0;) free_.push_back(i);
}

Result<SessionHandle> ClientSessions::open(std::uint32_t window, std::uint32_t reply_bytes) {
  const std::uint32_t window_max = context_.options.session_window_max;
  if (!std::has_single_bit(window) || window > window_max) {
    return Error{"invalid session window " + std::to_string(window) +
                 "; choose a power of two up to " + std::to_string(window_max) +
                 " (ClientOptions::session_window_max)"};
  }
  if (reply_bytes > 0xffff) {
    return Error{"a session cannot keep replies of " + std::to_string(reply_bytes) +
                 " bytes; the limit is 65535"};
  }
  if (free_.empty()) {
    return Error{"all " + std::to_string(sessions_.size()) +
                 " sessions of this client are in use; raise ClientOptions::sessions_max"};
  }
  const std::uint32_t index = free_.back();
  free_.pop_back();
  sessions_[index] = {.state = SessionState::kOpening,
                      .queued = sessions_[index].queued,
                      .reply_bytes = static_cast<std::uint16_t>(reply_bytes),
                      .window = window,
                      .opener_sequence = ++opened_,
                      .answered = &answered_[index * words_]};
  std::fill_n(sessions_[index].answered, words_, 0);
  enqueue(index);
  return SessionHandle{index};
}

Result<SessionHandle> ClientSessions::open_named(std::string_view name, std::uint32_t window,
                                                 std::uint32_t reply_bytes) {
  if (name.empty() || name.size() > kSessionNameBytesMax) {
    return Error{"the name of a session has " + std::to_string(name.size()) +
                 " bytes; choose one of 1 to " + std::to_string(kSessionNameBytesMax)};
  }
  // Every group must see all of its writes, or the groups would not agree on the last one.
  if (context_.options.partitions != consensus::kAllPartitions) {
    return Error{"a named session needs a client for all partitions (ClientOptions::partitions)"};
  }
  Result<SessionHandle> opened = open(window, reply_bytes);
  if (!opened) return opened;
  sessions_[raw(*opened)].name = std::make_unique<ClientSessionName>(
      ClientSessionName{.text = std::string(name), .takes_over = true});
  return opened;
}

Result<SessionHandle> ClientSessions::reopen_named(SessionHandle expired) {
  const bool has_expired = state(expired) == SessionState::kExpired;
  const ClientSessionName* const former = has_expired || state(expired) == SessionState::kRefused
                                              ? sessions_[raw(expired)].name.get()
                                              : nullptr;
  if (former == nullptr || (!has_expired && former->refusal != CommandStatus::kSessionsFull)) {
    return Error{
        "only a named session that has expired, or has found the session table full, can be "
        "reopened"};
  }
  const ClientSession& earlier = sessions_[raw(expired)];
  Result<SessionHandle> opened =
      open_named(earlier.name->text, earlier.window, earlier.reply_bytes);
  if (!opened) return opened;
  ClientSessionName& name = *sessions_[raw(*opened)].name;
  name.takes_over = false;
  name.holder = has_expired ? earlier.opened_id : former->holder;
  close(expired);
  return opened;
}

Result<std::uint64_t> ClientSessions::last_executed(SessionHandle handle) const {
  if (state(handle) == SessionState::kClosed || sessions_[raw(handle)].name == nullptr) {
    return Error{"the session is closed or has no name; use open_named_session()"};
  }
  const ClientSessionName& name = *sessions_[raw(handle)].name;
  if (state(handle) == SessionState::kOpening) {
    return Error{"session '" + name.text + "' is still opening; poll until it is ready"};
  }
  if (state(handle) != SessionState::kRefused) return name.last_executed;
  return Error{"session '" + name.text + "' was refused: " + explain_refused_name(name.refusal)};
}

bool ClientSessions::send_number(const PendingCommand& write, BatchSender& sender, Nanos now) {
  ClientSession& session = sessions_[write.session];
  PendingCommand command = request(write.session, PendingCommand::Kind::kNumber, now);
  command.sequence = session.next;
  command.deadline = write.deadline;
  const NumberWrites body{{raw(SystemCommand::kNumberWrites), {}}, write.tag};
  if (!sender.add_system_command(session.system_header(session.next), body, {}, command, now)) {
    return false;
  }
  session.take_sequence();
  session.name->next_sequenced = write.tag;
  return true;
}

void ClientSessions::close(SessionHandle handle) {
  const SessionState before = state(handle);
  if (before == SessionState::kClosed) return;
  ClientSession& session = sessions_[raw(handle)];
  session.closing = true;
  if (before == SessionState::kOpening) return;  // It is closed once it has its id.
  session.state = SessionState::kClosed;
  if (before == SessionState::kReady) return enqueue(raw(handle));
  session.id = 0;
  release_if_done(raw(handle));
}

/// A session that still has an id has yet to be closed in the cluster.
void ClientSessions::release_if_done(std::uint32_t index) {
  ClientSession& session = sessions_[index];
  if (!session.closing || session.state != SessionState::kClosed || session.requested ||
      session.outstanding != 0 || session.held != 0 || session.id != 0) {
    return;
  }
  session.closing = false;
  free_.push_back(index);
}

void ClientSessions::enqueue(std::uint32_t index) {
  if (std::exchange(sessions_[index].queued, true)) return;
  queue_[(queue_first_ + queued_++) % queue_.size()] = index;
}

bool ClientSessions::is_served() const {
  return context_.options.client_server || context_.configuration.versions.rules().is_served();
}

void ClientSessions::on_configuration() {
  for (std::uint32_t i = 0; is_served() && i < sessions_.size(); ++i) {
    const ClientSession& session = sessions_[i];
    if (session.state == SessionState::kOpening && session.opened_id != 0 && !session.requested) {
      finish_opening(i);
    }
  }
}

void ClientSessions::finish_opening(std::uint32_t index) {
  ClientSession& session = sessions_[index];
  session.id = session.opened_id;
  session.state = session.closing ? SessionState::kClosed : SessionState::kReady;
  if (session.closing) enqueue(index);
}

PendingCommand ClientSessions::request(std::uint32_t index, PendingCommand::Kind kind,
                                       Nanos now) const {
  const Nanos deadline = now + context_.options.deadline;
  return {.submitted = now, .deadline = deadline, .session = index, .kind = kind};
}

void ClientSessions::send_requests(BatchSender& sender, Nanos now) {
  if (wants_members_) [[unlikely]] {
    wants_members_ = false;
    context_.reserve_effects(now);
    for (const consensus::Member& acceptor : context_.configuration.acceptors) {
      context_.effects.pull_configuration(acceptor.endpoint);
    }
  }
  for (; queued_ != 0 && send_request(queue_[queue_first_], sender, now); --queued_) {
    sessions_[queue_[queue_first_]].queued = false;
    queue_first_ = (queue_first_ + 1) % queue_.size();
  }
}

/// Returns false if the session needs a request, and no batch has room for it.
bool ClientSessions::send_request(std::uint32_t index, BatchSender& sender, Nanos now) {
  using Kind = PendingCommand::Kind;
  ClientSession& session = sessions_[index];
  // The session is queued again when its request is answered, or its last command is sent.
  if (session.requested || session.sends_pieces || session.held != 0) return true;
  if (session.state == SessionState::kOpening) {
    return session.requested = send_open(index, sender, now);
  }
  if (!session.closing || session.id == 0) return true;
  const CloseSession body{{raw(SystemCommand::kCloseSession), {}}, session.id, 0};
  if (!sender.add_system_command({}, body, {}, request(index, Kind::kClose, now), now))
    return false;
  session.id = 0;
  return session.requested = true;
}

bool ClientSessions::send_open(std::uint32_t index, BatchSender& sender, Nanos now) {
  const ClientSession& session = sessions_[index];
  const CommandHeader header{.sequence = session.opener_sequence};
  const PendingCommand command = request(index, PendingCommand::Kind::kOpen, now);
  OpenSession body{raw(SystemCommand::kOpenSession), 1, session.reply_bytes, session.window};
  if (session.name == nullptr) return sender.add_system_command(header, body, {}, command, now);
  body.kind = raw(SystemCommand::kOpenNamedSession);
  return sender.add_system_command(header, OpenNamedSession{body, session.name->holder},
                                   std::as_bytes(std::span(session.name->text)), command, now);
}

void ClientSessions::probe_groups(Nanos now) {
  if (now >= probe_at_) {
    probe_at_ = now + kGroupProbeInterval;
    const auto ready = std::ranges::find(sessions_, SessionState::kReady, &ClientSession::state);
    if (ready != sessions_.end()) ready->last_write = now - context_.options.keepalive;
  }
  keep_alive_at_ = std::min(keep_alive_at_, probe_at_);
}

/// A round over all sessions takes an eighth of the time after which one needs a keep-alive.
void ClientSessions::send_keep_alives(BatchSender& sender, Nanos now) {
  if (now < keep_alive_at_) return;
  const ClientOptions& options = context_.options;
  const SystemHead body{raw(SystemCommand::kKeepAlive), {}};
  const std::uint32_t end = std::min(keep_alive_next_ + kSessionsPerTurn, options.sessions_max);
  for (; keep_alive_next_ < end; ++keep_alive_next_) {
    ClientSession& session = sessions_[keep_alive_next_];
    if (session.state == SessionState::kOpening) enqueue(keep_alive_next_);
    if (session.state != SessionState::kReady || now - session.last_write < options.keepalive) {
      continue;
    }
    const PendingCommand command = request(keep_alive_next_, PendingCommand::Kind::kKeepAlive, now);
    if (!sender.add_system_command(session.system_header(session.next), body, {}, command, now)) {
      keep_alive_at_ = now + kKeepAliveAgain;
      return;
    }
    session.last_write = now;
    context_.count(ClientCounter::kKeepAlives);
  }
  if (keep_alive_next_ == options.sessions_max) keep_alive_next_ = 0;
  const Nanos turns = (options.sessions_max + kSessionsPerTurn - 1) / kSessionsPerTurn;
  keep_alive_at_ = now + options.keepalive / 8 / turns;
}

void ClientSessions::on_request_ended(const PendingCommand& request, CommandStatus status,
                                      std::span<const std::byte> reply) {
  ClientSession& session = sessions_[request.session];
  if (request.kind == PendingCommand::Kind::kKeepAlive) {
    if (status == CommandStatus::kNoSuchSession) session.mark_expired();
    return;
  }
  if (request.kind == PendingCommand::Kind::kNumber) {
    session.on_answered(request.sequence);
    const bool is_done = status == CommandStatus::kOk || status == CommandStatus::kReplyDropped;
    if (!is_done) session.stop_if_named();
    return release_if_done(request.session);
  }
  session.requested = false;
  if (request.kind == PendingCommand::Kind::kClose) return release_if_done(request.session);
  on_open_ended(request, status, reply);
}

void ClientSessions::on_open_ended(const PendingCommand& request, CommandStatus status,
                                   std::span<const std::byte> reply) {
  ClientSession& session = sessions_[request.session];
  ClientSessionName* const name = session.name.get();
  const std::size_t opened_bytes = name != nullptr ? sizeof(NamedSession) : sizeof session.id;
  if (status == CommandStatus::kOk && reply.size() == opened_bytes) {
    NamedSession opened{};
    std::memcpy(&opened, reply.data(), reply.size());
    session.opened_id = opened.id;
    if (name != nullptr) {
      name->last_executed = name->last_submitted = opened.last_executed;
      name->next_sequenced = opened.last_executed + 1;
    }
    if (is_served()) return finish_opening(request.session);
    // The question for the members may get lost, and the request is then repeated in an early round
    // of keep-alives.
    wants_members_ = true;
    keep_alive_next_ = request.session;
    keep_alive_at_ = std::min(keep_alive_at_, request.submitted + kReopenInterval);
  } else if (status == CommandStatus::kOutcomeUnknown) {
    enqueue(request.session);  // The retry has the same number, so it opens no second session.
  } else if (status == CommandStatus::kTryAgain && name != nullptr && name->takes_over &&
             !session.closing && reply.size() == sizeof name->holder) {
    std::memcpy(&name->holder, reply.data(), reply.size());
    enqueue(request.session);
  } else {
    if (name != nullptr) name->refusal = status;
    session.state = session.closing ? SessionState::kClosed : SessionState::kRefused;
    session.id = 0;
    release_if_done(request.session);
  }
}

}  // namespace annulus::statemachine
