// Decides whether a connection's command may go to the cluster now, as far as its cost goes, and
// keeps the connections that have to wait. They are not read meanwhile. Cheap commands always may
// go, and connections with costly ones share the replicas' time. See docs/internals/admission.md.
#pragma once

#include <array>
#include <cstdint>
#include <vector>

#include "proxy/connections/connection.h"
#include "proxy/state/thread_state.h"
#include "statemachine/client/fair_queue.h"

namespace annulus::proxy {

class OverloadGate {
 public:
  OverloadGate(ThreadState& state, statemachine::Client& client);

  /// The kind of the connection's present command, by which the client estimates its cost.
  std::uint16_t kind_of(const Connection& connection, redis::Arguments arguments) const {
    const std::size_t row = state_.statistics.index_of(*connection.last_command);
    if (arguments.size() <= constant_arguments_max_[row]) [[likely]] {
      return static_cast<std::uint16_t>(1 + row + statemachine::kConstantTime);
    }
    return varying_kind_of(*connection.last_command, row, arguments);
  }
  /// The kind of the transaction that the connection's present command sends.
  std::uint16_t kind_of(const Connection& connection, const Transaction& transaction) const;
  /// Makes the connection's present command count for the kind of a transaction.
  void add_kind(Transaction& transaction, const Connection& connection,
                redis::Arguments arguments) const;
  /// Each group of replicas has its own kinds, so that one that does not answer fills no limit of
  /// the others.
  static std::uint16_t kind_at(std::uint32_t place, std::uint16_t kind) {
    const bool is_shared = place == 0 || kind == 0 || (kind & statemachine::kConstantTime) != 0;
    return is_shared ? kind : hashed_kind(kind, place);
  }

  /// Returns false if the connection has to wait. The caller then calls enqueue().
  bool admits(Connection& connection, std::uint16_t kind, Nanos now) {
    const statemachine::Admittance admittance = client_.admittance(kind, connection.index, now);
    return admittance.verdict == statemachine::Admittance::Verdict::kFree ||
           admits_costly(connection, kind, admittance);
  }
  /// next() returns the connection when its command may go, or else at `overdue_at`.
  void enqueue(Connection& connection, Nanos overdue_at, Nanos now);
  /// The connection waits no longer, if it did.
  void withdraw(Connection& connection) {
    if (std::exchange(connection.gate_ticket, 0) != 0) sweep_at_ = 0;
  }

  bool has_waiters() const {
    return !full_kinds_.empty() || !turns_[0].empty() || !turns_[1].empty();
  }
  /// Begins a round of calls of next(). `has_answers` says that commands have ended since the last.
  void begin_round(bool has_answers, Nanos now);
  /// Returns a connection that is to try its command again, or null at the end of the round. It has
  /// left the gate, and has the turn until the next call.
  Connection* next(Nanos now);
  /// When a round is due although no command has ended.
  Nanos deadline() const { return has_waiters() ? sweep_at_ : kNever; }

 private:
  /// A turn lasts for one command, or for as many as cost this much together.
  static constexpr Nanos kTurnWork = kMillisecond;

  struct Waiter {
    Connection* connection = nullptr;
    std::uint64_t ticket = 0;
    Nanos overdue_at = kNever;

    bool has_left() const { return connection->gate_ticket != ticket; }
    bool operator==(const Waiter& other) const { return connection == other.connection; }
  };

  static std::uint16_t hashed_kind(std::uint64_t first, std::uint64_t second);
  std::uint16_t varying_kind_of(const CommandInfo& command, std::size_t row,
                                redis::Arguments arguments) const;
  bool admits_costly(Connection& connection, std::uint16_t kind,
                     const statemachine::Admittance& admittance);
  statemachine::Admittance judge(const Waiter& waiter, Nanos now) {
    return client_.admittance(waiter.connection->waiting_kind, waiter.connection->index, now);
  }
  void put_in_queue(const Waiter& waiter, const statemachine::Admittance& admittance);
  Connection* next_turn(bool is_heavy, Nanos now);
  static Connection* leave(const Waiter& waiter);

  ThreadState& state_;
  statemachine::Client& client_;
  /// By row: the most arguments with which the command takes constant time.
  std::array<std::uint8_t, CommandStatistics::kRows> constant_arguments_max_{};
  /// These wait until a command of their kind has ended, in the order of their arrival.
  std::vector<Waiter> full_kinds_;
  std::array<statemachine::FairQueue<Waiter>, 2> turns_;  // with light commands, and heavy ones
  /// This round looks at these before the turns. It has done so for the first `reviewed_`.
  std::vector<Waiter> review_;
  std::size_t reviewed_ = 0;
  std::uint64_t ticket_last_ = 0;
  Nanos sweep_at_ = kNever;  // Until then, no waiter is overdue or has been withdrawn.
  const Connection* turn_ = nullptr;
  Nanos turn_cost_ = 0;
};

}  // namespace annulus::proxy
