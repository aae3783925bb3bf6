// Judges the history of a simulated run by executing it again without a cluster. Each check returns
// what is wrong, or "".
#pragma once

#include <string>
#include <vector>

#include "node/simulation/run_history.h"
#include "node/simulation/sequential_service.h"

namespace annulus::tools {

class RunChecker {
 public:
  RunChecker(const ServiceMaker& maker, const SimulationOptions& options,
             const RunHistory& history);

  /// Checks every reply, and the author's invariant. Call it once, before the other checks.
  std::string check_replies();
  /// Adds the likely cause to what a replica has reported.
  std::string explain_stop(const std::string& reason) const;
  std::string check_final_state(const statemachine::Service& replica);
  /// Executes the history twice, a second apart, and names the first command that differs.
  std::string check_determinism() const;
  /// Checks that a copy of a service that is stored as a whole loses nothing.
  std::string check_copies();

  void add_to(SimulationReport& report);

 private:
  std::string check_write(const RecordedCall& write);
  std::string check_reads(std::vector<const RecordedCall*>& unmatched, std::size_t position);
  std::string explain_wrong_reply(const RecordedCall& call,
                                  const statemachine::Answer& expected) const;

  const ServiceMaker& maker_;
  const SimulationOptions& options_;
  const RunHistory& history_;
  /// The ordered writes, and each answered read at the earliest place where it may take effect.
  std::vector<const RecordedCall*> script_;
  SequentialService reference_;
};

}  // namespace annulus::tools
