// Runs the ledger on a simulated cluster with faults, and audits it after every change.
// Usage: ledger-test [SEED [RUNS]]
#include <annulus/testing.h>

#include <chrono>
#include <cstdint>
#include <sstream>
#include <string>

#include "ledger.h"

namespace {

std::string any_command(annulus::SimulatedUser& user) {
  std::string command = user.pick({"deposit", "transfer", "hold", "capture", "balance"});
  const std::string verb = command;
  // Each draw is a statement of its own, so that all compilers make the same command from a seed.
  const auto append_account = [&] { command += " " + user.pick({"ada", "bob", "eve", "max"}); };
  const auto append_number = [&](int last) {
    command += " " + std::to_string(user.between(1, last));
  };
  append_account();
  if (verb == "transfer" || verb == "capture") append_account();
  if (verb != "balance") append_number(verb == "capture" ? 10 : 100);
  if (verb == "hold") append_number(20'000);
  // The ledger notices this only after it has changed the accounts.
  if (user.between(1, 10) == 1) command += " nonsense";
  return command;
}

std::string audit(annulus::SimulatedState& state) {
  std::int64_t missing = 0;
  for (const annulus::SimulatedWrite& write : state.writes()) {
    if (write.ok() && write.command.starts_with("deposit")) {
      missing += std::stoll(write.command.substr(write.command.rfind(' ')));
    }
  }
  for (const std::string account : {"ada", "bob", "eve", "max"}) {
    std::int64_t balance = 0;
    std::int64_t held = 0;
    std::istringstream(state.read("balance " + account)) >> balance >> held;
    if (held < 0 || held > balance) return account + " has reserved an impossible amount";
    missing -= balance;
    for (const std::string& event : state.events(account)) {
      balance -= std::stoll(event.substr(event.find(' ')));
      held -= std::stoll(event.substr(event.rfind(' ')));
    }
    if (balance != 0 || held != 0) return "the events of " + account + " do not add up";
  }
  return missing == 0 ? "" : "the deposits exceed the balances by " + std::to_string(missing);
}

bool hold_expires_on_time() {
  annulus::EntityHarness ledger(annulus::entity_service<Ledger>("ledger"));
  ledger.run("deposit ada 100");
  ledger.run("hold ada 30 5000");
  ledger.advance(std::chrono::milliseconds(4'999));
  if (ledger.run("balance ada").bytes != "100 30") return false;
  ledger.advance(std::chrono::milliseconds(1));
  return ledger.events("ada").back() == "expired 0 -30";
}

bool withdrawals_keep_their_answers() {
  annulus::EntityHarness ledger(annulus::entity_service<Ledger>("ledger"));
  const auto is_granted = [&ledger](const std::string& id) {
    return ledger.run("withdraw ada 30 " + id).status == annulus::CommandStatus::kOk;
  };
  if (is_granted("1")) return false;
  ledger.run("deposit ada 100");
  return !is_granted("1") && is_granted("2") && is_granted("2") &&
         ledger.run("balance ada").bytes == "70 0";
}

}  // namespace

int main(int argc, char** argv) {
  if (!hold_expires_on_time() || !withdrawals_keep_their_answers()) return 1;
  annulus::SimulationOptions options{.generate = any_command, .invariant = audit, .commands = 400};
  if (argc > 1) options.seed = std::stoull(argv[1]);
  if (argc > 2) options.runs = std::stoul(argv[2]);
  const auto report = annulus::simulate(annulus::entity_service<Ledger>("ledger"), options);
  return report.ok() && report.timers > 0 && report.failed_timers == 0 ? 0 : 1;
}
