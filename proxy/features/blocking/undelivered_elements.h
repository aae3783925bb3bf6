// Puts back the elements that a blocking command has popped for a client that has left. An attempt
// cannot be withdrawn, and while the proxy is cut off or frozen it may be executed long after its
// client has moved to another proxy. If the store has no room, the elements wait here until it has.
// BlockedCommands owns this.
#pragma once

#include <algorithm>
#include <cstdint>
#include <deque>
#include <string>
#include <unordered_map>
#include <vector>

#include "proxy/cluster/clock_sync.h"
#include "proxy/cluster/dedicated_sessions.h"
#include "proxy/state/thread_state.h"

namespace annulus::proxy {

class UndeliveredElements {
 public:
  UndeliveredElements(ThreadState& state, ClockSync& clock) : state_(state), clock_(clock) {}
  UndeliveredElements(const UndeliveredElements&) = delete;
  UndeliveredElements& operator=(const UndeliveredElements&) = delete;
  ~UndeliveredElements();

  /// BLMOVE and XREADGROUP do not, because they leave what they return in the store.
  static bool removes_elements(const CommandInfo& command);
  /// Takes over such a command that is in flight with this tag. The tag serves for the undo, too.
  void adopt(std::uint64_t tag, std::vector<std::byte> body);
  /// Answers with other tags are ignored.
  void on_answer(const statemachine::Completion& completion, Nanos now);
  void send(DedicatedSessions& sessions, Nanos now);

  bool empty() const { return pops_.empty(); }
  bool has_unsent() const { return !unsent_.empty(); }
  /// Returns when send() should be called next.
  Nanos deadline(Nanos now) const {
    return unsent_.empty() ? kNever : std::max(now + kMillisecond, paused_until_);
  }

 private:
  struct Pop {
    std::vector<std::byte> body;
    std::string reply{};  // It is empty until the pop has been answered.
  };

  std::vector<std::byte> undo_body(const Pop& pop, Nanos now);
  void report_loss(const Pop& pop);

  ThreadState& state_;
  ClockSync& clock_;
  std::unordered_map<std::uint64_t, Pop> pops_;  // by tag
  std::deque<std::uint64_t> unsent_;
  Nanos paused_until_ = 0;
};

}  // namespace annulus::proxy
