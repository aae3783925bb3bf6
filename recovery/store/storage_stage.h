// The stage that copies, hashes and writes a replica's checkpoints, and drives their io_uring.
//
// The learner decides about cuts, loads and transfers, which need the store too. So the two share
// it under a lock, and the learner grants this stage one turn at a time. A learner that finds the
// store in use goes on with the order, and a learner that has stopped lets nothing more be written.
#pragma once

#include <atomic>
#include <mutex>

#include "dataplane/stage.h"
#include "recovery/store/checkpointer.h"

namespace annulus::recovery {

class StorageStage final : public dataplane::Stage {
 public:
  explicit StorageStage(Checkpointer& checkpointer) : checkpointer_(checkpointer) {}

  /// The learner holds this whenever it uses the store.
  std::mutex& mutex() { return mutex_; }
  void grant_turn() { is_granted_.store(true, std::memory_order_relaxed); }

  dataplane::PollResult poll(Nanos now, std::uint32_t /*budget*/) override {
    if (!is_granted_.load(std::memory_order_relaxed)) return {0, now < busy_until_ ? now : kNever};
    const std::unique_lock lock(mutex_, std::try_to_lock);
    if (!lock) return {0, now};
    is_granted_.store(false, std::memory_order_relaxed);
    const dataplane::PollResult turn = checkpointer_.run_store(now);
    if (turn.deadline <= now) busy_until_ = now + kMillisecond;
    return turn;
  }
  const char* name() const override { return "storage"; }

 private:
  Checkpointer& checkpointer_;
  std::mutex mutex_;
  std::atomic<bool> is_granted_{false};  // The mutex publishes the data.
  Nanos busy_until_ = 0;                 // Until then it stays awake for the next turn.
};

}  // namespace annulus::recovery
