// Has the replicas free the memory of deleted keys, also if nobody sends commands. Replicas free
// large collections and flushed databases only in steps, at writes and at ticks. So the first
// thread asks each partition at intervals how much is left, and sends ticks until that is little.
// It stops asking while the proxy is idle and no key can expire.
#pragma once

#include <cstdint>
#include <vector>

#include "proxy/cluster/background_job.h"
#include "proxy/cluster/session_pool.h"

namespace annulus::proxy {

class GarbageCollector final : public BackgroundJob {
 public:
  GarbageCollector(const ThreadState& state, SessionPool& sessions)
      : state_(state), sessions_(sessions) {}

  void poll(Nanos now) override {
    if (now >= due_at_) send_due(now);
  }
  Nanos deadline(Nanos /*now*/) const override { return due_at_; }
  void on_answer(const statemachine::Completion& completion, Nanos now) override;

 private:
  struct Partition {
    bool has_garbage = false;  // The command in flight or the next one is a tick.
    Nanos sent_at = 0;
    Nanos due_at = 0;  // kNever while a command is in flight
  };

  bool may_have_garbage(Nanos now);
  void send_due(Nanos now);
  bool send(std::uint32_t place, Nanos now);

  const ThreadState& state_;
  SessionPool& sessions_;
  std::vector<Partition> partitions_;
  Nanos due_at_ = 0;  // the earliest of theirs
  std::uint64_t commands_seen_ = 0;
  Nanos asks_until_ = 0;
};

}  // namespace annulus::proxy
