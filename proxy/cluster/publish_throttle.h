// Makes publishers wait while a proxy with subscribers is behind, so that a burst does not overflow
// the log of a pub/sub hub. The throttle asks each hub for its backlog, and adds what this thread
// has sent since. It works before commands are sent, because a replica can neither delay nor repeat
// a script or a transaction. Each thread has its own.
#pragma once

#include <cstdint>
#include <deque>
#include <vector>

#include "consensus/clock/cluster_clock.h"
#include "proxy/cluster/background_job.h"
#include "proxy/cluster/hub_commands.h"
#include "proxy/cluster/session_pool.h"
#include "proxy/connections/connection.h"

namespace annulus::proxy {

class PublishThrottle final : public BackgroundJob {
 public:
  static constexpr TurnPhase kPhase = TurnPhase::kBeforeCommands;

  PublishThrottle(const ThreadState& state, const statemachine::Client& client,
                  consensus::ClusterClock& time, SessionPool& sessions, std::size_t slots);

  void set_store_limit(std::uint64_t bytes);

  /// Returns whether a command that may publish can be sent to `place` now. If not, the connection
  /// is parked until release() returns it.
  bool admit(Connection& connection, std::uint32_t place, Nanos now);
  void on_submitted(std::uint32_t slot, std::uint32_t place, PublishLoad load);
  /// It is called for every slot, whether its command may publish or not.
  void on_completed(std::uint32_t slot) {
    if (commands_in_flight_ != 0) settle(slot);
  }
  /// Returns the connection that has waited longest and may continue, or null. The caller serves it
  /// before it asks for the next one.
  Connection* release(Nanos now);

  /// Asks the hubs for their backlogs, where that is due.
  void poll(Nanos now) override;
  void on_answer(const statemachine::Completion& completion, Nanos now) override;
  Nanos deadline(Nanos now) const override;

 private:
  struct Parked {
    Connection* connection = nullptr;
    std::uint64_t id = 0;  // The connection is gone if its id has changed.
  };
  struct Hub {
    HubAddress address;
    std::uint64_t backlog_bytes = 0;
    bool has_members = true;
    // These are totals over all commands that were charged to the hub.
    std::uint64_t submitted_bytes = 0;
    std::uint64_t completed_bytes = 0;
    std::uint64_t asked_bytes = 0;     // completed when the hub was last asked
    std::uint64_t included_bytes = 0;  // completed before `backlog_bytes` was measured
    bool is_asking = false;
    Nanos ask_again_at = 0;
    Nanos unanswered_since = kNever;
    std::deque<Parked> parked;
  };
  struct Charge {
    Hub* hub = nullptr;
    std::uint64_t bytes = 0;
  };

  Hub& hub_at(std::uint32_t place);
  bool is_open(const Hub& hub, Nanos now) const;
  bool wants_backlog(const Hub& hub) const;
  void ask(Hub& hub, Nanos now);
  void settle(std::uint32_t slot);

  const statemachine::Client& client_;
  consensus::ClusterClock& time_;
  SessionPool& sessions_;
  /// A hub that has not answered for this long delays nobody, so that commands fail in time.
  const Nanos deadline_;
  const std::size_t threads_;
  std::uint64_t window_bytes_ = 0;
  std::vector<Hub> hubs_;
  std::vector<Charge> charges_;  // by slot
  std::uint32_t commands_in_flight_ = 0;
};

}  // namespace annulus::proxy
