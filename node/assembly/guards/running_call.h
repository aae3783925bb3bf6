// Records which call into a service a thread is making, so that the process can say what it ends
// on, and how the operator can go on. CallGuard and the guarded ClassStorage make such calls.
#pragma once

#include <cstdint>
#include <exception>
#include <span>
#include <string>
#include <string_view>

#include "dataplane/result.h"
#include "services/entity/timer_guard.h"
#include "statemachine/batch/command_sequence.h"
#include "statemachine/service.h"

namespace annulus::tools {

/// A write, as messages and `skip` in [[services]] name it: "81:17" is the 17th of session 81.
/// One that was sent in pieces, or within an atomic group, has no such name: "body:" and the hash
/// of its bytes stand for every such command with these. A read must never be reported by this
/// name, which is that of its client's next write.
std::string command_name(const statemachine::Command& command);
/// Names the timer's id and entity, and says how to skip it.
std::string timer_advice(const statemachine::RunningTimer& timer);
Status check_command_name(const std::string& name);

/// Whether the command, or else its atomic group, has the flag kReadOnly. `group` may be null.
inline bool is_sent_as_read(const statemachine::Command& command,
                            const statemachine::CommandHeader* group) {
  const statemachine::CommandHeader* const header =
      command.header != nullptr ? command.header : group;
  return header != nullptr && statemachine::is_read(*header);
}

/// Returns "it threw", and the beginning of what() if the exception has one.
std::string describe_exception(const std::exception_ptr& thrown);

/// For the handler of a fatal signal: prints the command that this thread is executing, if any. The
/// library installs no handler, because signals belong to the program; annulus::main() does.
void report_running_command(int signal);

class RunningCall {
 public:
  /// The call executes these commands.
  RunningCall(const std::string& service, std::span<const statemachine::Command> commands,
              const statemachine::Replies& replies)
      : service_(service),
        commands_(commands),
        replies_(&replies),
        answered_before_(replies.count()) {}
  /// The call concerns a write, and does not execute it.
  RunningCall(const std::string& service, const statemachine::Command& write)
      : service_(service), commands_(&write, 1) {}
  /// The call is one of the service's ClassStorage.
  RunningCall(const std::string& service, const char* storage_call, std::uint32_t key_class)
      : service_(service), storage_call_(storage_call), key_class_(key_class) {}

  /// Returns what `call` returns. If that throws, this reports it and ends the process.
  template <typename Call>
  auto make(Call call) const {
    const struct Scope {
      explicit Scope(const RunningCall* running) { current_ = running; }
      ~Scope() { current_ = nullptr; }
    } scope(this);
    try {
      return call();
    } catch (...) {
      end_process(std::current_exception());
    }
  }
  /// Prints what this thread's call is at, if it is in one. Signal handlers may call this.
  static void report_current(std::string_view cause);

 private:
  [[noreturn]] static void end_process(const std::exception_ptr& thrown);

  static inline thread_local const RunningCall* current_ = nullptr;

  const std::string& service_;
  std::span<const statemachine::Command> commands_;
  const statemachine::Replies* replies_ = nullptr;
  std::uint32_t answered_before_ = 0;
  const char* storage_call_ = nullptr;
  std::uint32_t key_class_ = 0;
};

}  // namespace annulus::tools
