// The stage that copies, hashes and writes a replica's checkpoints, and drives their io_uring.
//
// The learner decides about cuts, loads and transfers, which need the store too. So it owns the
// store, and lends it to this stage for one turn at a time. Neither waits for the other: a learner
// without the store goes on with the order, and one that has stopped lets nothing more be written.
#pragma once

#include <atomic>
#include <utility>

#include "dataplane/stage.h"
#include "recovery/store/checkpointer.h"

namespace annulus::recovery {

class StorageStage final : public dataplane::Stage {
 public:
  explicit StorageStage(Checkpointer& checkpointer) : checkpointer_(checkpointer) {}

  // For the learner.
  bool learner_has_store() const {
    return holder_.load(std::memory_order_acquire) == Holder::kLearner;
  }
  /// Withdraws an offer that this stage has not taken yet. Returns false while it uses the store.
  bool reclaim() {
    if (learner_has_store()) return true;
    Holder holder = Holder::kOffered;
    is_offer_withdrawn_ =
        holder_.compare_exchange_strong(holder, Holder::kLearner, std::memory_order_acquire);
    return holder != Holder::kStorage;
  }
  /// Offers the store, which the learner has, if a turn `is_due` or has been withdrawn.
  void offer(bool is_due) {
    if (std::exchange(is_offer_withdrawn_, false) || is_due) {
      holder_.store(Holder::kOffered, std::memory_order_release);
    }
  }

  dataplane::PollResult poll(Nanos now, std::uint32_t /*budget*/) override {
    Holder holder = holder_.load(std::memory_order_relaxed);
    if (holder != Holder::kOffered ||
        !holder_.compare_exchange_strong(holder, Holder::kStorage, std::memory_order_acquire)) {
      return {0, now < busy_until_ ? now : kNever};
    }
    const dataplane::PollResult turn = checkpointer_.run_store(now);
    holder_.store(Holder::kLearner, std::memory_order_release);
    if (turn.deadline <= now) busy_until_ = now + kMillisecond;
    return turn;
  }
  const char* name() const override { return "storage"; }

 private:
  enum class Holder : std::uint8_t { kLearner, kOffered, kStorage };

  Checkpointer& checkpointer_;
  /// Each side releases the store with its last write, and the other one acquires it.
  std::atomic<Holder> holder_{Holder::kLearner};
  bool is_offer_withdrawn_ = false;  // The learner's core owns it.
  Nanos busy_until_ = 0;             // Until then this stage stays awake for the next turn.
};

}  // namespace annulus::recovery
