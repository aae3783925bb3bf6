// Tests the exchange on a simulated cluster with faults.
//
//   exchange-test [FIRST_SEED [RUNS]]
#include <cstdint>
#include <set>
#include <sstream>
#include <string>

#include "annulus/testing.h"
#include "exchange.h"

namespace {

std::string any_command(annulus::SimulatedUser& user) {
  const std::string verb = user.pick({"buy", "buy", "sell", "sell", "cancel", "quote"});
  std::string command = verb + " " + user.pick({"ACME", "BOLT", "CORE", "DUNE"});
  const auto append = [&](int first, int last) {
    command += " " + std::to_string(user.between(first, last));
  };
  if (verb == "cancel") append(1, 100);
  if (verb == "cancel" || verb == "quote") return command;
  append(1, 20);                                  // quantity
  append(95, 105);                                // price
  if (user.between(0, 1) == 1) append(1, 5'000);  // expiry
  return command;
}

std::string check_books(annulus::SimulatedState& state) {
  for (const std::string symbol : {"ACME", "BOLT", "CORE", "DUNE"}) {
    std::int64_t bid = 0;
    std::int64_t ask = 0;
    std::istringstream(state.read("quote " + symbol)) >> bid >> ask;
    if (ask != 0 && bid >= ask) return symbol + " has orders that should have traded";
  }
  const std::vector<std::string> events = state.events("ACME");
  const bool are_distinct = std::set(events.begin(), events.end()).size() == events.size();
  return are_distinct ? "" : "a fill or an expiry was reported twice";
}

}  // namespace

int main(int argc, char** argv) {
  annulus::SimulationOptions options{.generate = any_command, .invariant = check_books};
  if (argc > 1) options.seed = std::stoull(argv[1]);
  if (argc > 2) options.runs = std::stoul(argv[2]);
  const auto report = annulus::simulate(annulus::entity_service<Exchange>("exchange"), options);
  return report.ok() && report.timers > 0 && report.failed_timers == 0 ? 0 : 1;
}
