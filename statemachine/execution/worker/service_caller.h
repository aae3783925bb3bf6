// Calls the services for one worker, and owns the memory that they write their replies to. It also
// executes atomic groups. Replies stay valid until its next call.
#pragma once

#include <array>
#include <cstdint>
#include <optional>
#include <span>

#include "dataplane/mapping.h"
#include "statemachine/execution/checkpointing/tail_writer.h"
#include "statemachine/execution/execution_context.h"
#include "statemachine/execution/outputs/output_writer.h"
#include "statemachine/execution/worker/call_trace.h"
#include "statemachine/execution/worker/cost_meter.h"
#include "statemachine/execution/worker/group_budget.h"
#include "statemachine/execution/worker/group_undo.h"
#include "statemachine/execution/worker/hint_writer.h"
#include "statemachine/execution/worker/inverses.h"
#include "statemachine/execution/worker/long_reply_keeper.h"
#include "statemachine/execution/worker/reply_memory.h"
#include "statemachine/execution/worker_counters.h"

namespace annulus::statemachine {

struct Outcome {
  CommandStatus status{};
  std::span<const std::byte> bytes;
};

/// An atomic group while its parts are executed.
struct OpenGroup {
  /// What becomes of it if a part meets a limit.
  enum class Course : std::uint8_t {
    kEnds,      // It keeps its writes, and the parts beyond its budget are not executed.
    kUndoable,  // It is taken back.
    kLastTry,   // It is taken back if the next part, which has no inverse, lacks memory.
    kFinishes,  // It executes all of its writes, which have bounds.
  };

  std::span<const AtomicCommand> parts;
  std::span<const AtomicCommand> rest = parts;
  bool is_tentative = false;
  GroupBudget budget;
  OutputBuffer::Mark outputs_before{};
  Course course = Course::kEnds;
  bool needs_whole_reply = false;
  bool needs_every_part = false;  // See Rules::undoes_failed_groups().
  bool ends_at_border = false;
  bool drops_long = false;
  std::uint32_t used = 0;  // bytes of its reply

  /// Returns the group's answer if its last part has failed in a way for which it is taken back.
  /// `is_complete` is false if that part's reply did not fit.
  std::optional<Outcome> find_failure(const Outcome& last, bool is_complete) const;
};

class ServiceCaller {
 public:
  /// So many commands go to a service in one call, so that their cache misses overlap.
  static constexpr std::uint32_t kCommandsMax = 64;

  enum class Mode : std::uint8_t {
    kShared,     // Other workers execute too, and the sequencer has made sure that there is room.
    kExclusive,  // No other worker executes anything, and services check their memory limits.
    kLoading,    // kShared for the services that are stored by class, and kExclusive for the others
  };

  /// Where a tentative command leaves what its rollback or its commit needs.
  struct Attempt {
    Inverses& inverses;
    HeldChanges* changes = nullptr;    // null if the caller records the command itself
    std::uint64_t guessed_owners = 0;  // whose classes it may touch; 0 if it has no guess
  };

  ServiceCaller(ExecutionContext& context, std::uint32_t worker, consensus::ReplyRings& rings,
                WorkerCounters& counters);
  static std::uint64_t memory_bytes(const EngineOptions& options);

  void set_mode(Mode mode) { mode_ = mode; }
  /// The trace keeps the address of `instance`, so it must outlive the following calls.
  void set_instance(const consensus::Instance& instance) {
    instance_ = instance;
    trace_.set_instance(instance);
  }
  /// Commands are executed under these versions instead of the active ones. Null ends that.
  void replay_under(const consensus::Versions* versions) { replayed_ = versions; }
  TailWriter& tails() { return tails_; }
  HintWriter& hints() { return hints_; }
  OutputWriter& outputs() { return outputs_; }
  CallTrace& trace() { return trace_; }
  CostMeter& meter() { return meter_; }
  Router& router() { return router_; }
  const Router& router() const { return router_; }

  /// Before each reply there is room for its ReplyEntry. It records nothing.
  const Replies& execute(std::uint8_t service, std::span<const Command> commands);
  /// Executes a command of a service, or with kSystemService an atomic group, and records what a
  /// write has changed.
  Outcome execute(std::uint8_t service, const Command& command, bool read_only);
  Outcome execute(const SharedCommand& command) {
    is_credited_ = command.is_credited;
    const Outcome outcome = execute(command.service, command.command, is_read(*command.header));
    is_credited_ = false;
    return outcome;
  }
  /// Executes such a command tentatively. Returns nothing if it has escaped or cannot be tentative.
  /// The caller then applies the inverses that were added.
  std::optional<Outcome> attempt(std::uint8_t service, const Command& command, bool read_only,
                                 const Attempt& held);
  Outcome execute_part(std::uint8_t service, const Command& command, const KeyClasses& classes,
                       bool records);
  const OwnedService& owned(std::uint8_t service) const {
    return *context_.executing[service]->owned();
  }
  Outcome merge(std::uint8_t service, const Command& command, std::span<const PartAnswer> parts);

  /// Takes the memory of the last replies, if there is other memory to go on with.
  dataplane::Slice take_replies();
  /// One of the last replies, for which Replies::is_long() holds.
  const dataplane::Slice& long_reply(const Replies::Entry& entry) const {
    return long_replies_.slice(entry.offset);
  }
  /// Ends the validity of the last replies, and gives back the memory of long ones.
  void release_replies() {
    if (replies_.has_used_long_room()) release_long_replies();
    if (has_long_group_) release_long_group();
  }

 private:
  void begin_replies(std::uint8_t service);
  void begin_call(const Service& callee, std::span<const Command> commands) {
    trace_.begin_call(callee, commands);
    meter_.begin_call();
  }
  void end_call(std::uint8_t service, std::size_t commands) {
    meter_.end_call(service, commands);
    trace_.end_call();
  }
  void release_long_replies();
  void release_long_group();
  const consensus::Versions& versions() const {
    return replayed_ != nullptr ? *replayed_ : context_.state.versions.active();
  }
  Outcome only_reply() const;
  std::optional<Outcome> execute_group(const Command& group, bool read_only, const Attempt* held);
  bool attempt_one(std::uint8_t service, const Command& command, bool writes, const Attempt& held);
  bool execute_guessed(std::uint8_t service, const Command& command, std::uint64_t owners);
  bool has_room_for(std::span<const AtomicCommand> group);
  std::optional<Outcome> execute_parts(std::span<const AtomicCommand> parts, const AtomicHead& head,
                                       bool read_only, const Attempt* held);
  bool execute_next_parts(std::uint8_t service, std::size_t count, bool writes,
                          const Attempt* held);
  OpenGroup open_group(std::span<const AtomicCommand> parts, const AtomicHead& head, bool read_only,
                       const Attempt* held);
  std::optional<Outcome> prepare_write(OpenGroup& group);
  void skip_parts(OpenGroup& group, std::size_t count);
  void append_entry(const Outcome& outcome, std::uint32_t& used);
  bool append_to_group(std::size_t parts_left, std::uint32_t& used, bool& drops_long);
  bool is_alone(std::uint8_t service) const {
    return mode_ == Mode::kExclusive ||
           (mode_ == Mode::kLoading && context_.storage.units.storage(service) == nullptr);
  }

  const ExecutionContext& context_;
  const std::uint32_t worker_;
  WorkerCounters& counters_;
  Router router_;
  TailWriter tails_;
  HintWriter hints_;
  OutputWriter outputs_{worker_};
  Mode mode_ = Mode::kShared;
  bool is_credited_ = false;  // as in the SharedCommand that is being executed
  consensus::Instance instance_{};
  const consensus::Versions* replayed_ = nullptr;
  ReplyMemory memory_;
  dataplane::Slice scratch_;
  std::array<Replies::Entry, kCommandsMax> entries_{};
  Replies replies_;
  CallTrace trace_{replies_};
  CostMeter meter_;
  LongReplyKeeper long_replies_;
  dataplane::Mapping group_reply_;
  bool has_long_group_ = false;  // has touched more of group_reply_ than is kept
  std::array<Command, kCommandsMax> group_commands_;
  const CommandHeader* group_ = nullptr;  // while its parts are executed
  GroupUndo undo_{context_, router_, tails_};
  std::vector<std::uint8_t> without_limit_;  // the owned services that have no MemoryLimit
  std::vector<KeyClasses> guessed_classes_;
  std::vector<std::pair<std::uint8_t, CombinationObserver*>> combinations_;  // with the service
};

}  // namespace annulus::statemachine
