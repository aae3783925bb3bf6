// Has the cluster search for expired keys at intervals, also if nobody sends commands. It does so
// more often while clients are told of them or a backlog is left, and otherwise not at all if no
// key expires.
#pragma once

#include <cstdint>
#include <vector>

#include "proxy/cluster/background_job.h"
#include "proxy/cluster/clock_sync.h"
#include "proxy/cluster/settings_sync.h"

namespace annulus::proxy {

class ExpirySweeper final : public BackgroundJob {
 public:
  ExpirySweeper(const ThreadState& state, ClockSync& clock, SettingsSync& settings)
      : state_(state), clock_(clock), settings_(settings) {}

  void poll(Nanos now) override {
    if (now >= due_at_ || is_awaited() != was_awaited_) sweep(now);
  }
  Nanos deadline(Nanos /*now*/) const override { return is_needed() ? due_at_ : kNever; }
  void on_answer(const statemachine::Completion& completion, Nanos now) override;

 private:
  struct Partition {
    Nanos sent_at = 0;
    Nanos due_at = 0;  // kNever while a command is in flight
  };

  bool has_events() const { return (state_.events & redis::kExpiredEvents) != 0; }
  bool is_awaited() const { return has_events() || state_.tracks_keys; }
  bool is_needed() const {
    if (has_events()) return state_.is_first();
    return state_.tracks_keys || clock_.may_have_expiry();
  }
  void sweep(Nanos now);
  bool send(std::uint32_t place, Nanos now);

  const ThreadState& state_;
  ClockSync& clock_;
  SettingsSync& settings_;
  /// Each is swept by itself, so that a group that is down delays no other.
  std::vector<Partition> partitions_;
  Nanos due_at_ = 0;  // the earliest of theirs
  bool was_awaited_ = false;
};

}  // namespace annulus::proxy
