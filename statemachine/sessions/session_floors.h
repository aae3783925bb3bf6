// Tells the workers which cached answers no client can ask for any more. The sequencer writes it,
// and any worker reads it. A worker may see an older floor, and then only keeps an answer longer.
#pragma once

#include <atomic>
#include <cstdint>

#include "dataplane/mapping.h"

namespace annulus::statemachine {

/// The low bits of a session's id are its slot. The others count the sessions ever opened.
constexpr std::uint32_t kSessionSlotBits = 20;
constexpr std::uint32_t kSessionSlotsMax = 1U << kSessionSlotBits;
constexpr std::uint32_t session_slot(std::uint64_t session) {
  return static_cast<std::uint32_t>(session & (kSessionSlotsMax - 1));
}

class SessionFloors {
 public:
  SessionFloors() : memory_(kSessionSlotsMax * sizeof(Slot)) {}

  void open(std::uint64_t session, std::uint64_t floor, std::uint32_t reply_bytes) {
    std::atomic_ref(slot(session).reply_bytes).store(reply_bytes, std::memory_order_relaxed);
    raise(session, floor);
    std::atomic_ref(slot(session).session).store(session, std::memory_order_release);
  }
  void raise(std::uint64_t session, std::uint64_t floor) {
    std::atomic_ref(slot(session).floor).store(floor, std::memory_order_release);
  }
  void close(std::uint64_t session) {
    std::atomic_ref(slot(session).session).store(0, std::memory_order_release);
  }

  /// The descriptor of a command is published after its session was opened, and whatever is read of
  /// a later session in the same slot concerns an answer that may go. The loads pair with the
  /// stores above, so that whoever sees a change also sees an earlier AnswerLog::hold().
  bool is_needed(std::uint64_t session, std::uint64_t sequence) const {
    Slot& its = slot(session);
    return sequence >= std::atomic_ref(its.floor).load(std::memory_order_acquire) &&
           std::atomic_ref(its.session).load(std::memory_order_acquire) == session;
  }
  /// Answers of up to this length have memory reserved for them.
  std::uint32_t reply_bytes(std::uint64_t session) const {
    return std::atomic_ref(slot(session).reply_bytes).load(std::memory_order_relaxed);
  }

 private:
  struct alignas(32) Slot {
    std::uint64_t session;
    std::uint64_t floor;
    std::uint32_t reply_bytes;
  };
  Slot& slot(std::uint64_t session) const { return slots_[session_slot(session)]; }

  dataplane::Mapping memory_;
  Slot* const slots_ = reinterpret_cast<Slot*>(memory_.data());
};

}  // namespace annulus::statemachine
