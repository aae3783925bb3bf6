// A client's sessions. It gives out their handles, and sends the requests that open them, close
// them and keep them alive in the cluster.
#pragma once

#include <cstdint>
#include <span>
#include <string_view>
#include <vector>

#include "statemachine/client/batch_sender.h"
#include "statemachine/client/client_session.h"

namespace annulus::statemachine {

class ClientSessions {
 public:
  explicit ClientSessions(ClientContext& context);

  /// These implement the methods of Client for sessions.
  Result<SessionHandle> open(std::uint32_t window, std::uint32_t reply_bytes);
  Result<SessionHandle> open_named(std::string_view name, std::uint32_t window,
                                   std::uint32_t reply_bytes);
  Result<SessionHandle> reopen_named(SessionHandle expired);
  Result<std::uint64_t> last_executed(SessionHandle handle) const;
  void close(SessionHandle handle);
  SessionState state(SessionHandle handle) const {
    return raw(handle) < sessions_.size() ? sessions_[raw(handle)].state : SessionState::kClosed;
  }

  ClientSession& operator[](std::uint32_t index) { return sessions_[index]; }
  std::span<ClientSession> all() { return sessions_; }
  /// Numbers a write.
  std::uint64_t take_sequence(ClientSession& session, Nanos now) const {
    if (writes_keep_alive_) session.last_write = now;
    return session.take_sequence();
  }
  /// Tells the cluster that the named session's next write has the tag of `write` as its number.
  /// That takes a sequence, for which the window must have room. Returns false if no batch has any.
  bool send_number(const PendingCommand& write, BatchSender& sender, Nanos now);
  /// Frees the handle of a closed session once nothing refers to it.
  void release_if_done(std::uint32_t index);

  /// Has send_requests() check whether the session is to be opened or closed.
  void enqueue(std::uint32_t index);
  void on_configuration();
  void send_requests(BatchSender& sender, Nanos now);
  void send_keep_alives(BatchSender& sender, Nanos now);
  /// Has one session send a keep-alive soon. Every group answers that, so it finds one that is
  /// back.
  void probe_groups(Nanos now);
  Nanos keep_alive_at() const { return keep_alive_at_; }
  /// Takes the outcome of a command that this class has sent.
  void on_request_ended(const PendingCommand& request, CommandStatus status,
                        std::span<const std::byte> reply);

 private:
  /// No session is ready before the client knows that the cluster understands all of its commands.
  bool is_served() const;
  void finish_opening(std::uint32_t index);
  bool send_open(std::uint32_t index, BatchSender& sender, Nanos now);
  void on_open_ended(const PendingCommand& request, CommandStatus status,
                     std::span<const std::byte> reply);
  PendingCommand request(std::uint32_t index, PendingCommand::Kind kind, Nanos now) const;
  bool send_request(std::uint32_t index, BatchSender& sender, Nanos now);

  ClientContext& context_;
  const bool writes_keep_alive_;  // See Sequencer::activity_of().
  std::vector<ClientSession> sessions_;
  const std::size_t words_;  // of answered_, for each session
  std::vector<std::uint64_t> answered_;
  std::vector<std::uint32_t> free_;
  std::uint64_t opened_ = 0;
  std::vector<std::uint32_t> queue_;  // a ring that holds each session at most once
  std::size_t queue_first_ = 0;
  std::size_t queued_ = 0;
  bool wants_members_ = false;  // A session waits to hear that the cluster is served.
  Nanos probe_at_ = 0;
  Nanos keep_alive_at_ = 0;
  std::uint32_t keep_alive_next_ = 0;  // the session to check next
};

}  // namespace annulus::statemachine
