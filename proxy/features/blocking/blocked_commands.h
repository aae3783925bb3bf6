// Makes BLPOP and the other blocking commands wait. Replicas never wait: they answer that they have
// found nothing. Such a command is attempted again when a hint names one of its keys, and every
// second. Commands that want the same thing from a key form a line, of which only the front is
// woken. An attempt may take an element, so it is never given up, and nothing else ends its
// command.
#pragma once

#include <algorithm>
#include <cstdint>
#include <deque>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <string_view>
#include <unordered_map>
#include <utility>
#include <vector>

#include "proxy/cluster/background_job.h"
#include "proxy/cluster/clock_sync.h"
#include "proxy/cluster/dedicated_sessions.h"
#include "proxy/cluster/overload_gate.h"
#include "proxy/connections/reply_queue.h"
#include "proxy/features/blocking/undelivered_elements.h"
#include "proxy/features/tracking/tracking.h"

namespace annulus::proxy {

class BlockedCommands final : public BackgroundJob, private ConnectionTable::CloseObserver {
 public:
  static constexpr TurnPhase kPhase = TurnPhase::kBeforeCommands;
  /// Each window reserves half a MiB in the cluster, which is the most that a session can.
  static constexpr DedicatedSessions::Options kSessions{
      .sessions_max = 16, .window = 8, .reply_bytes = 65'000};

  /// A command fails if its first attempt cannot be sent within ProxyOptions::deadline. While it
  /// waits, it takes all but a small part of its memory from SharedState::long_input_budget.
  BlockedCommands(ThreadState& state, PerThread<BlockedCommands>& all, statemachine::Client& client,
                  ClockSync& clock, ConnectionTable& connections, ReplyQueue& replies,
                  Tracking& tracking, OverloadGate& gate);

  static bool may_block(const CommandInfo& command, redis::Arguments arguments) {
    const auto is_block = [](std::string_view word) { return equals_ignoring_case(word, "block"); };
    return command.has(redis::kBlocking) &&
           (command.group != "stream" || std::ranges::any_of(arguments, is_block));
  }
  /// Parks a connection that has no other command pending. `request` has a Redis body, or reads
  /// events. Returns the error for the client if it cannot wait, and otherwise nothing.
  std::string start(Connection& connection, std::uint32_t place, const Request& request, Nanos now);
  /// The OverloadGate has let go of a connection that had to wait for its attempt.
  void resume(Connection& connection, Nanos now);
  /// Ends a client's wait as a timeout does, or with an error. An attempt in flight may still
  /// succeed. Returns false if no such client is blocked on this thread.
  bool unblock(std::uint64_t client_id, bool with_error);
  /// Ends the wait of a connection because the proxy stops.
  void end_for_stop(Connection& connection);
  /// Returns whether the user may run the command for which a connection waits.
  bool is_permitted(const Connection& connection, const User& user) const;
  /// The connection is being freed.
  void forget(Connection& connection);

  void on_hint(std::uint64_t topic, Nanos now) override;
  void on_answer(const statemachine::Completion& completion, Nanos now) override;
  /// It runs before new commands are read, so that those who were woken come first.
  void poll(Nanos now) override;
  Nanos deadline(Nanos now) const override;
  /// Returns whether elements may have to be put back for a client that has left.
  bool has_undelivered() const { return !undelivered_.empty(); }

 private:
  /// Tickets rise in the order in which commands arrive.
  using Ticket = std::uint64_t;

  /// The id of an attempt is its ticket. That of a question for a key's TTL also has this bit.
  static constexpr std::uint64_t kExpiryIdBit = std::uint64_t{1} << (kIdBits - 1);

  struct Line {
    std::set<Ticket> waiters;
    bool may_have_changed = false;  // since its first waiter's last attempt was begun
    bool has_hint = false;          // A replica has named its key since then.
    std::uint32_t successes = 0;    // in a row. So many waiters are woken together.
  };
  /// By the key's topic, and by what the waiters want from the key.
  using Lines = std::map<std::pair<std::uint64_t, std::uint64_t>, Line>;

  enum class State : std::uint8_t {
    kDeferred,  // Its first attempt must not overtake older waiters that are being woken.
    kQueued,
    kHeld,  // Its connection is in a queue of the OverloadGate.
    kInFlight,
    kWaiting,
  };
  enum class Ending : std::uint8_t { kTimeout, kUnblockedError, kStopping, kHungUp };

  /// What a SERVICE.EVENTS waits for.
  struct EventWait {
    std::string service_name;
    std::string entity;
    std::uint32_t count = 0;
    std::uint64_t timeout_ms = 0;
    std::string timeout_reply{};
  };

  struct Waiter {
    Ticket ticket = 0;
    Connection* connection = nullptr;
    std::vector<std::byte> body;
    std::unique_ptr<EventWait> events;  // It is null if the body is a Redis command.
    std::vector<Lines::iterator> lines;
    std::uint64_t charged_bytes = 0;  // taken from the budget
    std::uint32_t place = 0;
    std::uint8_t service = 0;
    std::uint8_t flags = 0;
    std::uint16_t kind = 0;     // as the OverloadGate has given it
    bool follows_hint = false;  // Its attempt is likely to find something.
    bool muted = false;
    Grant sent_grant = 0;  // with its last attempt
    std::optional<Grant> revoked_grant;
    bool removes_elements = false;
    State state = State::kDeferred;
    Ending ending = Ending::kTimeout;
    Nanos arrived_at = 0;
    Nanos ends_at = kNever;
    Nanos timer = kNever;
    bool reads_group = false;      // Its wait ends when one of its keys expires.
    bool will_ask_expiry = false;  // when its timer fires

    bool is_attempting() const { return state != State::kDeferred && state != State::kWaiting; }
  };

  /// The connection gets no further attempt.
  void on_closing(Connection& connection) override { end_early(connection, Ending::kHungUp); }
  void join_lines(Waiter& waiter);
  void join_line(Waiter& waiter, std::uint64_t topic, std::uint64_t demand);
  void wait_for_events(Waiter& waiter, const Request& request);
  bool is_being_woken(const Line& line) const;
  void note_change(Lines::iterator line);
  void wake(Line& line, Nanos now);
  void queue(Waiter& waiter);
  void send_queued(Nanos now);
  bool attempt(Waiter& waiter, Nanos now);
  void on_events(Waiter& waiter, const statemachine::Completion& completion, Nanos now);
  void on_blocked(Waiter& waiter, std::string_view answer, Nanos now);
  void keep_waiting(Waiter& waiter, std::uint64_t timeout_ms, Nanos now);
  void set_timer(Waiter& waiter, Nanos at);
  void on_timer(Waiter& waiter, Nanos now);
  void ask_expiry(const Waiter& waiter, Nanos now);
  void learn_expiry(Waiter& waiter, std::string_view reply, Nanos now);
  void end_early(Connection& connection, Ending ending);
  void end_unserved(Waiter& waiter);
  void remove(Waiter& waiter);

  ThreadState& state_;
  statemachine::Client& client_;
  ClockSync& clock_;
  ConnectionTable& connections_;
  ReplyQueue& replies_;
  Tracking& tracking_;
  OverloadGate& gate_;
  DedicatedSessions sessions_{client_, state_.options.services.kv, kSessions};
  UndeliveredElements undelivered_{state_, clock_};
  Ticket ticket_last_ = 0;
  std::unordered_map<Ticket, Waiter> waiters_;
  Lines lines_;
  std::vector<Lines::key_type> lines_to_wake_;  // They may be gone.
  std::deque<Ticket> queued_;                   // They may be gone.
  std::set<std::pair<Nanos, Ticket>> timers_;
  Nanos wake_all_at_ = kNever;
  Nanos woke_all_at_ = 0;
};

}  // namespace annulus::proxy
