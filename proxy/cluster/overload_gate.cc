#include "proxy/cluster/overload_gate.h"

#include <algorithm>
#include <bit>
#include <span>
#include <string>

#include "dataplane/hash.h"
#include "proxy/protocol/commands/command_errors.h"
#include "services/redis/combinations/constant_time.h"

namespace annulus::proxy {
namespace {

using statemachine::Admittance;

/// Numbers within a factor of four have the same class.
std::uint64_t size_class_of(std::size_t count) { return std::bit_width(count) / 2; }

std::uint64_t hash_of_pair(std::uint64_t first, std::uint64_t second) {
  return dataplane::hash_bytes(std::as_bytes(std::span(&first, 1)), second);
}

}  // namespace

OverloadGate::OverloadGate(ThreadState& state, statemachine::Client& client)
    : state_(state), client_(client) {
  for (const CommandInfo* const command : all_commands()) {
    constant_arguments_max_[state.statistics.index_of(*command)] =
        redis::constant_time_arguments_max(*command);
  }
  const std::size_t connections = state.options.connections_max();
  full_kinds_.reserve(connections);
  review_.reserve(connections);
  for (auto& queue : turns_) queue.reserve(connections);
}

/// Whatever has no row of its own shares the kinds that the rows leave free.
std::uint16_t OverloadGate::hashed_kind(std::uint64_t first, std::uint64_t second) {
  constexpr std::uint16_t kFirst = 1 + CommandStatistics::kRows;
  return static_cast<std::uint16_t>(kFirst + hash_of_pair(first, second) %
                                                 (statemachine::kCommandKindsMax - kFirst));
}

/// The beginning of a long script is enough to tell it from most others.
std::uint16_t OverloadGate::varying_kind_of(const CommandInfo& command, std::size_t row,
                                            redis::Arguments arguments) const {
  constexpr std::size_t kHashedBytesMax = 512;
  const bool is_long = arguments.size() > redis::kConstantTimeItemsMax;
  const std::uint64_t size = is_long ? size_class_of(arguments.size()) : 0;
  const bool names_code = command.id == CommandId::kService ||
                          (command.has(redis::kAnyKey) && command.has(redis::kNotInScripts));
  if (names_code && arguments.size() > 1) {
    const std::span name(arguments[1].substr(0, kHashedBytesMax));
    return hashed_kind(dataplane::hash_bytes(std::as_bytes(name), row), size);
  }
  const bool owns_row = constant_arguments_max_[row] == 0 && !is_long;
  return owns_row ? static_cast<std::uint16_t>(1 + row) : hashed_kind(row, ~size);
}

/// Each kind sets two bits, so neither the order of the commands matters nor how often each occurs.
void OverloadGate::add_kind(Transaction& transaction, const Connection& connection,
                            redis::Arguments arguments) const {
  const std::uint16_t kind = kind_of(connection, arguments);
  if ((kind & statemachine::kConstantTime) != 0) return;
  const std::uint64_t hash = hash_of_pair(kind, 0);
  transaction.add_kind_bits(std::uint64_t{1} << (hash % 64) | std::uint64_t{1} << (hash / 64 % 64));
}

std::uint16_t OverloadGate::kind_of(const Connection& connection,
                                    const Transaction& transaction) const {
  if (transaction.kind_bits() != 0 || transaction.count() > redis::kConstantTimeItemsMax) {
    return hashed_kind(transaction.kind_bits(), size_class_of(transaction.count()));
  }
  const std::size_t row = state_.statistics.index_of(*connection.last_command);
  return static_cast<std::uint16_t>(1 + row + statemachine::kConstantTime);
}

bool OverloadGate::admits_costly(Connection& connection, std::uint16_t kind,
                                 const Admittance& admittance) {
  auto& queue = turns_[admittance.is_heavy ? 1 : 0];
  const bool has_turn = turn_ == &connection && turn_cost_ < kTurnWork;
  if (admittance.verdict != Admittance::Verdict::kFits || !(has_turn || queue.empty())) {
    connection.waits_for = WaitsFor::kAdmission;
    connection.waiting_kind = kind;
    return false;
  }
  if (!has_turn) return true;
  turn_cost_ += admittance.cost;
  queue.charge(admittance.cost);
  const std::string client = connection.peer.text();
  state_.shared.overload_causes.add(
      {upper_case(connection.last_command->name) + " from " + client.substr(0, client.rfind(':')),
       1, static_cast<std::uint64_t>(admittance.cost)});
  return true;
}

void OverloadGate::enqueue(Connection& connection, Nanos overdue_at, Nanos now) {
  connection.gate_ticket = ++ticket_last_;
  sweep_at_ = std::min(sweep_at_, overdue_at);
  const Waiter waiter{&connection, ticket_last_, overdue_at};
  put_in_queue(waiter, judge(waiter, now));
}

void OverloadGate::put_in_queue(const Waiter& waiter, const Admittance& admittance) {
  if (admittance.verdict == Admittance::Verdict::kKindFull) return full_kinds_.push_back(waiter);
  const Nanos used = waiter.connection == turn_ ? turn_cost_ : 0;
  turns_[admittance.is_heavy ? 1 : 0].push(waiter, std::max<Nanos>(admittance.last_cost, used));
}

void OverloadGate::begin_round(bool has_answers, Nanos now) {
  review_.clear();
  reviewed_ = 0;
  if (has_answers || now >= sweep_at_) review_.swap(full_kinds_);
  if (now < sweep_at_) return;
  sweep_at_ = kNever;
  for (auto& queue : turns_) {
    queue.erase_if([&](const Waiter& waiter) {
      if (waiter.has_left()) return true;
      if (now >= waiter.overdue_at) {
        review_.push_back(waiter);
        return true;
      }
      sweep_at_ = std::min(sweep_at_, waiter.overdue_at);
      return false;
    });
  }
}

/// Kinds do not wait for each other, so each of their waiters is looked at.
Connection* OverloadGate::next(Nanos now) {
  turn_ = nullptr;
  turn_cost_ = 0;
  while (reviewed_ != review_.size()) {
    const Waiter& waiter = review_[reviewed_++];
    if (waiter.has_left()) continue;
    if (now >= waiter.overdue_at || judge(waiter, now).verdict != Admittance::Verdict::kKindFull) {
      return leave(waiter);
    }
    full_kinds_.push_back(waiter);
    sweep_at_ = std::min(sweep_at_, waiter.overdue_at);
  }
  Connection* const light = next_turn(false, now);
  return light != nullptr ? light : next_turn(true, now);
}

/// The estimate of a command may change while it waits, and it then belongs in another queue.
Connection* OverloadGate::next_turn(bool is_heavy, Nanos now) {
  using enum Admittance::Verdict;
  for (auto& queue = turns_[is_heavy ? 1 : 0]; !queue.empty();) {
    const Admittance admittance = judge(queue.front(), now);
    const bool has_left = queue.front().has_left();
    if (!has_left && admittance.verdict == kWindowFull && admittance.is_heavy == is_heavy) break;
    const Waiter waiter = queue.pop();
    if (has_left) continue;
    if (admittance.verdict == kFree || admittance.verdict == kFits) {
      turn_ = waiter.connection;
      return leave(waiter);
    }
    put_in_queue(waiter, admittance);
  }
  return nullptr;
}

/// If the connection stops again before it reaches admits(), it does not wait for admission.
Connection* OverloadGate::leave(const Waiter& waiter) {
  waiter.connection->gate_ticket = 0;
  waiter.connection->waits_for = WaitsFor::kCluster;
  return waiter.connection;
}

}  // namespace annulus::proxy
