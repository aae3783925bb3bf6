// Enters the keys that one worker's commands have used into the UseRecords. All replicas see a
// write, but a read is also queued, so that a proxy can tell the other replicas of it.
#pragma once

#include <cstdint>
#include <cstdlib>
#include <optional>

#include "services/kv/kv_command.h"
#include "services/kv/table/kv_table.h"
#include "services/redis/command.h"

namespace annulus::statemachine::kv {

/// Returns the calendar time of this machine in ms since 1970.
using MachineClock = std::uint64_t (*)();

class UseRecorder {
 public:
  /// Without a `clock` it goes by the ordered one.
  UseRecorder(KvTable& table, KvTable::Owner& owner, MachineClock clock)
      : table_(table), owner_(owner), clock_(clock) {}

  void read_clock() { machine_ms_ = clock_ != nullptr ? clock_() : 0; }
  /// The time as of the last read_clock().
  UseTime now(std::uint32_t key_class) const {
    const std::uint64_t ms = clock_ != nullptr ? machine_ms_ : table_.clocks()[key_class].now;
    return static_cast<UseTime>(ms / kUseTimeMs);
  }

  /// Whether stored writes are being replayed, in which case the machine's clock does not tell when
  /// their keys were used. `header` may be null.
  bool is_replaying(const CommandHeader* header) const {
    return owner_.instance == 0 && clock_ != nullptr &&
           (header == nullptr || (header->flags & kReadOnly) == 0);
  }
  /// Call it after each run of commands. It turns the records on in a nearly full store. Workers
  /// cannot read each other's weights, so each reports its own whenever that has changed enough.
  void follow_fill() {
    if (std::abs(owner_.counted_weight() - owner_.reported_weight) > reported_limit_ / kFillSteps ||
        reported_limit_ != table_.limit()) [[unlikely]] {
      report_fill();
    }
  }

  /// These two enclose each command while the records are on.
  void begin_command(const Command& command) {
    command_ = &command;
    keys_before_ = owner_.keys;
  }
  void end_command() { command_ = nullptr; }
  bool is_recording() const { return command_ != nullptr; }

  /// Call it after a native command. `hash` is that of its key, if it has exactly one.
  void note_native(const KvCommand& command, std::uint64_t hash, const KeyClasses& classes);
  /// Call it after a Redis command, which may be part of an `outer` one, such as a script.
  void note_redis(redis::Call& call, const redis::CommandInfo& outer);
  /// Enters the reads that some replica has executed.
  void note_shared(std::span<const SharedUse> uses, const KeyClasses& classes);

  /// Returns the record of a key that exists. Replicas differ in it, so there is none for a command
  /// whose answer becomes replicated state. There is none without a policy either.
  std::optional<Use> inspect(Bytes key);
  /// These numbers differ between replicas.
  std::uint32_t random() {
    random_ = random_ * 6364136223846793005 + 1442695040888963407;
    return static_cast<std::uint32_t>(random_ >> 32U);
  }

 private:
  static constexpr std::int64_t kFillSteps = 256;

  void report_fill();
  void note(Bytes key, std::uint64_t hash, bool is_read, bool is_new);

  KvTable& table_;
  KvTable::Owner& owner_;
  const MachineClock clock_;
  const Command* command_ = nullptr;
  std::int64_t keys_before_ = 0;
  std::int64_t reported_limit_ = 0;
  std::uint64_t machine_ms_ = 0;
  std::uint64_t random_ = 0;
};

}  // namespace annulus::statemachine::kv
