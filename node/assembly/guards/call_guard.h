// Makes the calls into one service on behalf of guard_service(). It refuses the commands in `skip`,
// turns the exception of a read into an error reply, and names the command on which the process
// ends. Any number of threads may use one guard.
#pragma once

#include <atomic>
#include <cstdint>
#include <exception>
#include <functional>
#include <span>
#include <string>
#include <vector>

#include "node/assembly/guards/running_call.h"
#include "statemachine/owned_service.h"

namespace annulus::tools {

class CallGuard {
 public:
  using Command = statemachine::Command;
  using Replies = statemachine::Replies;

  /// Built-in services are compiled without exceptions, and cannot go on after one.
  CallGuard(statemachine::Service& service, std::string name, std::vector<std::string> skip,
            bool is_built_in);

  /// Answers every command, by calling `execute(some, replies)` for stretches of them.
  template <typename Execute>
  void run(std::span<const Command> commands, Replies& replies, Execute execute) {
    if (!is_built_in_ || !skip_.empty()) return run_by_kind(commands, replies, std::ref(execute));
    RunningCall(name_, commands, replies).make([&] { execute(commands, replies); });
  }
  /// Calls OwnedService::merge(). Only the exception of a read is caught.
  void merge(const Command& command, std::span<const statemachine::PartAnswer> parts,
             Replies& replies);

  /// Calls a `function` that only describes commands, such as footprint(). Returns false if it has
  /// thrown, and the caller then assumes the worst of the command.
  template <typename Call>
  bool describe(const char* function, Call call) {
    if (is_built_in_) {
      call();
      return true;
    }
    try {
      call();
      return true;
    } catch (...) {
      warn(function, std::current_exception());
      has_description_failed_.store(true, std::memory_order_relaxed);
      return false;
    }
  }
  /// Calls OwnedService::make_inverse(). A read for which that throws has no inverse.
  bool make_inverse(std::uint32_t owner, const Command& command, std::vector<std::byte>& inverse);
  /// Whether the guard has answered the command in place of the service, so it changed nothing.
  bool was_refused(const Command& command, statemachine::CommandStatus status);

  const std::string& name() const { return name_; }

 private:
  enum class Kind : std::uint8_t {
    kWrite,  // or any command of a built-in service
    kRead,
    kSkipped,
    kUndescribed,  // The service throws when it is asked what the command touches.
  };
  using Executor = std::function<void(std::span<const Command>, Replies&)>;

  void run_by_kind(std::span<const Command> commands, Replies& replies, const Executor& execute);
  void run_alike(Kind kind, std::span<const Command> commands, Replies& replies,
                 const Executor& execute);
  void run_reads(std::span<const Command> reads, Replies& replies, const Executor& execute);
  Kind kind_of(const Command& command, const Replies& replies);
  Kind kind_by_footprint(const Command& command);
  bool is_routable(const Command& read) const;
  bool is_skipped(const Command& command) const;
  void warn(const char* function, const std::exception_ptr& thrown);

  statemachine::Service& service_;
  const std::string name_;
  const std::vector<std::string> skip_;
  const bool is_built_in_;
  // A command is routed before it is executed, and the engine's rings order the two.
  std::atomic<bool> has_description_failed_{false};
  std::atomic<std::uint64_t> exceptions_{0};  // It only limits the warnings, and orders nothing.
};

}  // namespace annulus::tools
