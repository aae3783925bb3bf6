// Lets another thread see which command a worker is executing. The worker makes a few plain stores
// for each call of a service, and none for each command. It reads no clock and never waits.
#pragma once

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <vector>

#include "consensus/types.h"
#include "statemachine/service.h"

namespace annulus::statemachine {

class CallTrace {
 public:
  /// Where the worker is. A step is one command, or a whole atomic group.
  struct Position {
    std::uint64_t call = 0;
    std::uint64_t group = 0;  // 0 outside of an atomic group
    std::uint32_t index = 0;  // of the command within the call
    consensus::Instance instance{};

    bool is_same_step(const Position& other) const {
      return group == other.group && (group != 0 || (call == other.call && index == other.index));
    }
  };
  struct CommandCopy {
    const Service* service = nullptr;
    std::optional<CommandHeader> header;
    std::optional<CommandHeader> group;  // of the atomic group that the command is a part of
    std::vector<std::byte> body;
  };

  /// The number of `replies` tells which command of a call the service has reached.
  explicit CallTrace(const Replies& replies) : replies_(replies) {}

  // The worker's core calls these. Its stores are releases, which pair with the loads of the other
  // thread.

  /// The commands of the following calls all belong to the instance that is stored here.
  void set_instance(const consensus::Instance& instance) { set_instances(&instance, 0); }
  /// Each command of the following calls has its own instance.
  void set_instances(std::span<const consensus::Instance> each) { set_instances(each.data(), 1); }
  void begin_call(const Service& service, std::span<const Command> commands) {
    service_.store(&service, std::memory_order_release);
    commands_.store(commands.data(), std::memory_order_release);
    count_.store(commands.size(), std::memory_order_release);
    advance(calls_);
  }
  void end_call() { finish(calls_); }
  void begin_group() { advance(groups_); }
  void end_group() { finish(groups_); }

  // Any thread may call these.

  /// Returns nothing while the worker is outside of all calls and groups.
  std::optional<Position> position() const;
  /// Returns nothing if the worker has left the position's call.
  std::optional<CommandCopy> copy_command(const Position& position) const;

 private:
  static void advance(std::atomic<std::uint64_t>& count) {
    count.store(count.load(std::memory_order_relaxed) + 1, std::memory_order_release);
  }
  /// A release store does not hold back later stores. The fence pairs with that of the copying
  /// thread: if that has copied what the worker overwrites next, it also sees the new count.
  static void finish(std::atomic<std::uint64_t>& count) {
    advance(count);
    std::atomic_thread_fence(std::memory_order_release);
  }
  void set_instances(const consensus::Instance* first, std::uint32_t stride) {
    instances_.store(first, std::memory_order_release);
    instance_stride_.store(stride, std::memory_order_release);
  }
  bool is_in_call(std::uint64_t call) const {
    return call % 2 != 0 && calls_.load(std::memory_order_acquire) == call;
  }

  const Replies& replies_;
  std::atomic<std::uint64_t> calls_{0};   // odd during a call
  std::atomic<std::uint64_t> groups_{0};  // odd during an atomic group
  std::atomic<const Service*> service_{nullptr};
  std::atomic<const Command*> commands_{nullptr};
  std::atomic<std::size_t> count_{0};
  std::atomic<const consensus::Instance*> instances_{nullptr};
  std::atomic<std::uint32_t> instance_stride_{0};
};

}  // namespace annulus::statemachine
