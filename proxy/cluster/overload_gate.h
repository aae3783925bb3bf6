// Decides whether a connection's command may go to the cluster now, as far as its cost goes. Cheap
// commands always may. The connections with costly ones take turns, in the queues of ProxyThread,
// and are not read meanwhile. See docs/internals/admission.md.
#pragma once

#include <cstdint>

#include "proxy/connections/connection.h"
#include "proxy/state/thread_state.h"

namespace annulus::proxy {

class OverloadGate {
 public:
  OverloadGate(ThreadState& state, statemachine::Client& client) : state_(state), client_(client) {}

  /// The kind of the connection's present command, by which the client estimates its cost.
  std::uint16_t kind_of(const Connection& connection, redis::Arguments arguments) const {
    const CommandInfo& command = *connection.last_command;
    const auto row = static_cast<std::uint16_t>(1 + state_.statistics.index_of(command));
    if (command.has(redis::kFast) || (command.translate != nullptr && command.keys.first != 0)) {
      return row + statemachine::kConstantTime;
    }
    const bool names_code = command.id == CommandId::kService ||
                            (command.has(redis::kAnyKey) && command.has(redis::kNotInScripts));
    return names_code && arguments.size() > 1 ? kind_of_code(row, arguments[1]) : row;
  }

  /// Returns false if the connection has to wait. Its `waits_for` then says in which queue.
  bool admits(Connection& connection, std::uint16_t kind, Nanos now) {
    const statemachine::Admittance admittance = client_.admittance(kind, connection.index, now);
    return admittance.verdict == statemachine::Admittance::Verdict::kFree ||
           admits_costly(connection, kind, admittance);
  }
  /// Whether a connection that waits for its kind would have to go on waiting.
  bool is_kind_full(const Connection& connection, Nanos now) {
    return client_.admittance(connection.waiting_kind, connection.index, now).verdict ==
           statemachine::Admittance::Verdict::kKindFull;
  }

  /// While any connection waits for its turn, no other may send a costly command.
  void set_queued(bool is_any_queued) { is_any_queued_ = is_any_queued; }
  /// The connection is the first in that queue. Null means none.
  void give_turn(const Connection* connection) {
    if (connection != turn_) turn_left_ = kTurnWork;
    turn_ = connection;
  }
  bool is_turn_over() const { return turn_left_ <= 0; }

 private:
  /// A turn lasts for one command, or for as many as cost this much together.
  static constexpr Nanos kTurnWork = kMillisecond;

  static std::uint16_t kind_of_code(std::uint16_t row, std::string_view name);
  bool admits_costly(Connection& connection, std::uint16_t kind,
                     const statemachine::Admittance& admittance);

  ThreadState& state_;
  statemachine::Client& client_;
  bool is_any_queued_ = false;
  const Connection* turn_ = nullptr;
  Nanos turn_left_ = 0;
};

}  // namespace annulus::proxy
