// Puts back the elements that a blocking command has popped for a client that has left. An attempt
// cannot be withdrawn, and while the proxy is cut off or frozen it may be executed long after its
// client has moved to another proxy. BlockedCommands owns this.
#pragma once

#include <cstdint>
#include <deque>
#include <unordered_map>
#include <vector>

#include "proxy/cluster/dedicated_sessions.h"
#include "proxy/state/thread_state.h"

namespace annulus::proxy {

class UndeliveredElements {
 public:
  explicit UndeliveredElements(ThreadState& state) : state_(state) {}
  UndeliveredElements(const UndeliveredElements&) = delete;
  UndeliveredElements& operator=(const UndeliveredElements&) = delete;
  ~UndeliveredElements();

  /// BLMOVE and XREADGROUP do not, because they leave what they return in the store.
  static bool removes_elements(const CommandInfo& command);
  /// Takes over such a command that is in flight with this tag. The tag serves for the undo, too.
  void adopt(std::uint64_t tag, std::vector<std::byte> body);
  /// Answers with other tags are ignored.
  void on_answer(const statemachine::Completion& completion);
  void send(DedicatedSessions& sessions, Nanos now);

  bool empty() const { return commands_.empty(); }
  bool has_unsent() const { return !unsent_.empty(); }

 private:
  struct Command {
    std::vector<std::byte> body;
    bool is_undo = false;
  };

  void report_loss(const Command& command);

  ThreadState& state_;
  std::unordered_map<std::uint64_t, Command> commands_;  // by tag
  std::deque<std::uint64_t> unsent_;
};

}  // namespace annulus::proxy
