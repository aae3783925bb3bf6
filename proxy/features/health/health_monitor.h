// Keeps ThreadState::health up to date for one thread, and closes the connections that a change of
// health calls for: all of them when the proxy stops, and those of Sentinel's clients while it is
// cut off.
#pragma once

#include "consensus/proposer/order_watch.h"
#include "proxy/cluster/background_job.h"
#include "proxy/features/blocking/blocked_commands.h"

namespace annulus::proxy {

class HealthMonitor final : public BackgroundJob {
 public:
  static constexpr TurnPhase kPhase = TurnPhase::kAfterAnswers;

  HealthMonitor(ThreadState& state, statemachine::Client& client, SessionPool& sessions,
                const ClockSync& clock, ConnectionTable& connections, BlockedCommands& blocked);

  void poll(Nanos now) override;
  Nanos deadline(Nanos now) const override {
    return stopping_since_ == kNever ? kNever : now + kMillisecond;
  }
  /// Returns whether the acceptors have answered just now, and not only within the tolerance.
  bool is_confirmed() const { return watch_ == nullptr || watch_->is_confirmed(); }

 private:
  Health judge();
  void log(Health health);
  void drain(Nanos now);
  void close_stranded(Nanos now);

  ThreadState& state_;
  statemachine::Client& client_;
  SessionPool& sessions_;
  const ClockSync& clock_;
  ConnectionTable& connections_;
  BlockedCommands& blocked_;
  /// It is null without replication.
  const consensus::OrderWatch* const watch_;
  bool has_started_ = false;
  Health logged_ = Health::kReady;
  Nanos stopping_since_ = kNever;
  Nanos closes_from_ = kNever;
  Nanos close_stranded_at_ = 0;
};

}  // namespace annulus::proxy
