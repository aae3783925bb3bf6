#include "proxy/cluster/overload_gate.h"

#include <span>
#include <string>

#include "dataplane/hash.h"
#include "proxy/protocol/commands/command_errors.h"

namespace annulus::proxy {

/// Scripts, functions and services share the kinds that the commands leave free. The beginning of a
/// long script is enough to tell it from most others.
std::uint16_t OverloadGate::kind_of_code(std::uint16_t row, std::string_view name) {
  constexpr std::size_t kHashedBytesMax = 512;
  constexpr std::uint16_t kFirst = 1 + CommandStatistics::kRows;
  const std::uint64_t hash =
      dataplane::hash_bytes(std::as_bytes(std::span(name.substr(0, kHashedBytesMax))), row);
  return static_cast<std::uint16_t>(kFirst + hash % (statemachine::kCommandKindsMax - kFirst));
}

bool OverloadGate::admits_costly(Connection& connection, std::uint16_t kind,
                                 const statemachine::Admittance& admittance) {
  using enum statemachine::Admittance::Verdict;
  const bool has_turn = turn_ == &connection && !is_turn_over();
  if (admittance.verdict != kFits || (is_any_queued_ && !has_turn)) {
    connection.waits_for = admittance.verdict == kKindFull ? WaitsFor::kKind : WaitsFor::kTurn;
    connection.waiting_kind = kind;
    return false;
  }
  if (!has_turn) return true;
  turn_left_ -= admittance.cost;
  const std::string client = connection.peer.text();
  state_.shared.overload_causes.add(
      {upper_case(connection.last_command->name) + " from " + client.substr(0, client.rfind(':')),
       1, static_cast<std::uint64_t>(admittance.cost)});
  return true;
}

}  // namespace annulus::proxy
