// The last events in which one stage of a replica has dealt with batches. The stage's core appends
// them, and the learner's core searches them when a client has a batch traced.
#pragma once

#include <array>
#include <atomic>
#include <cstdint>
#include <memory>
#include <utility>

#include "consensus/types.h"
#include "dataplane/counters.h"
#include "dataplane/stall_watch.h"

namespace annulus::consensus {

class alignas(64) Timeline {
 public:
  enum class Kind : std::uint8_t {
    // These three last from the arrival at the learner until the delivery to the workers.
    kOrdered,
    kRead,
    kQuery,
    kCalls,  // of services, by one worker in one turn
    kSent,   // A frame of the reply has left.
  };
  struct Event {
    Kind kind = Kind::kOrdered;
    Nanos began = 0;
    Nanos ended = 0;
    Instance instance{};
  };

  /// It leaves out bit 62 of the sequence, which marks a client's local copy of the same batch.
  static std::uint64_t key_of(std::uint64_t epoch, std::uint64_t sequence) {
    return epoch * 0x9e37'79b9'7f4a'7c15 + (sequence << 2U | sequence >> 63U);
  }

  void add(std::uint64_t key, const Event& event) { append(key, event); }

  /// For a worker: the following calls are for this batch.
  void select(std::uint64_t key) {
    if (std::exchange(selected_, key) != key) open_ = nullptr;
  }
  void on_call(Nanos began, Nanos ended) {
    last_call_ended_ = ended;
    if (open_ != nullptr) return open_->ended.set(static_cast<std::uint64_t>(ended));
    open_ = &append(selected_, {Kind::kCalls, began, ended});
    thread_.set(dataplane::this_thread_token());
  }
  /// For a worker, which reads the clock only in its calls and at the start of its turns.
  void on_turn(Nanos now) {
    last_call_ended_ = now;
    open_ = nullptr;
  }
  void on_sent(std::uint64_t key) {
    append(key, {Kind::kSent, last_call_ended_, last_call_ended_});
  }

  /// Any thread: the one that has made the calls.
  std::uint64_t thread() const { return thread_.get(); }
  /// Any thread: calls `visit` with the events of a batch, the latest first, until it has passed
  /// `since`, which `visit` may raise. An event that is overwritten meanwhile may be wrong.
  template <typename Visit>
  void find(std::uint64_t key, const Nanos& since, const Visit& visit) const {
    const std::uint64_t end = next_.load(std::memory_order_acquire);
    for (std::uint64_t at = end; at != 0 && end - at < kEvents; --at) {
      const Slot& slot = (*slots_)[(at - 1) % kEvents];
      const auto ended = static_cast<Nanos>(slot.ended.get());
      if (ended < since) return;
      if (slot.key.get() != key) continue;
      const std::uint64_t detail = slot.detail.get();
      visit(Event{static_cast<Kind>(detail & 0xffU), static_cast<Nanos>(slot.began.get()), ended,
                  Instance{detail >> 8U}});
    }
  }

 private:
  /// A batch takes about two, and is traced a round trip after its reply.
  static constexpr std::size_t kEvents = 8'192;

  struct Slot {
    dataplane::Counter key;
    dataplane::Counter began;
    dataplane::Counter ended;
    dataplane::Counter detail;
  };

  Slot& append(std::uint64_t key, const Event& event) {
    const std::uint64_t at = next_.load(std::memory_order_relaxed);
    Slot& slot = (*slots_)[at % kEvents];
    slot.key.set(key);
    slot.began.set(static_cast<std::uint64_t>(event.began));
    slot.ended.set(static_cast<std::uint64_t>(event.ended));
    slot.detail.set(raw(event.instance) << 8U | static_cast<std::uint8_t>(event.kind));
    next_.store(at + 1, std::memory_order_release);
    return slot;
  }

  const std::unique_ptr<std::array<Slot, kEvents>> slots_ =
      std::make_unique<std::array<Slot, kEvents>>();
  std::atomic<std::uint64_t> next_{0};  // The store in append() pairs with the load in find().
  dataplane::Counter thread_;
  std::uint64_t selected_ = 0;
  Slot* open_ = nullptr;  // has the calls of this turn for the selected batch
  Nanos last_call_ended_ = 0;
};

}  // namespace annulus::consensus
