// Keeps the load going and watches the processes whenever a chaos run waits for something. After
// the first failure or an interrupt, every wait returns at once.
#pragma once

#include <functional>

#include "node/server/process/signals.h"
#include "tests/chaos/load.h"
#include "tests/chaos/report.h"
#include "tests/chaos/servers.h"

namespace annulus::chaos {

/// A failover gets a quarter of the time, because no process has to start or to load its state.
enum class Urgency : std::uint8_t { kNormal, kFailover };

class Driver {
 public:
  Driver(Servers& servers, const tools::StopSignals& signals, Nanos patience, RunReport& report)
      : servers_(servers), signals_(signals), patience_(patience), report_(report) {}

  void set_load(Load& load) { load_ = &load; }
  bool is_over() const { return report_.interrupted || !report_.failures.empty(); }
  /// Fails the run if `status` is an error.
  void expect(const Status& status);

  /// Stops or resumes all clients. await_service() also resumes those that it waits for.
  void set_idle(bool is_idle);
  Nanos idle_until() const { return idle_until_; }
  void sleep(Nanos duration);
  /// Fails the run unless `attempt` succeeds in time. Stalls of this process do not count.
  void await(const std::string& what, const std::function<Status()>& attempt,
             Urgency urgency = Urgency::kNormal);
  /// Waits until each of these clients gets a new read and a new write answered.
  void await_service(const std::string& what, const std::vector<std::uint32_t>& clients,
                     Urgency urgency = Urgency::kNormal);
  /// Waits until all clients are served, and all nodes are healthy.
  void await_recovery();

 private:
  Servers& servers_;
  const tools::StopSignals& signals_;
  const Nanos patience_;
  RunReport& report_;
  Load* load_ = nullptr;
  Nanos idle_until_ = 0;
  Nanos stalled_ = 0;
};

}  // namespace annulus::chaos
