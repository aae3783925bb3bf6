// Executes the commands of one owner, a batch at a time. It looks up the keys of the whole batch
// together, and then calls the function that each command has in its table.
#pragma once

#include <algorithm>
#include <array>
#include <cstdint>
#include <span>

#include "services/kv/table/kv_table.h"
#include "services/kv/undo/undo_log.h"
#include "services/native/operation.h"
#include "services/redis/executor.h"
#include "statemachine/execution/worker/group_budget.h"
#include "statemachine/owned_service.h"

namespace annulus::statemachine::kv {

/// It is aligned to cache lines, since other executors work on the same table at the same time.
class alignas(64) KvExecutor {
 public:
  KvExecutor(KvTable& table, redis::lua::ScriptCopies& scripts, CombinationSampler& combinations,
             redis::Snapshots& snapshots, MachineClock clock)
      : table_(table),
        context_(table, owner_, clock),
        redis_(context_, undo_, scripts, combinations, snapshots) {}

  /// In order. What would let weight() grow beyond `weight_max`, or beyond its headroom for
  /// commands that may use it, is answered kNoSpace.
  void execute(std::span<const Command> commands, Replies& replies, std::int64_t weight_max) {
    part_cost == nullptr ? execute_all(commands, replies, weight_max)
                         : execute_and_measure(commands, replies, weight_max);
  }

  /// See OwnedService::execute_guessed().
  bool execute_guessed(const Command& command, std::span<const KeyClasses> classes,
                       Replies& replies) {
    redis_.guess().offer(classes);
    execute({&command, 1}, replies, KvTable::kNoLimit);
    return redis_.guess().finish();
  }
  /// See LoadSupport::limit_to().
  void limit_to(PartialState* state) { redis_.keys().load_bounds().limit_to(state); }
  /// See OwnedService::execute_part().
  void execute_part(const Command& command, const KeyClasses& classes, Replies& replies) {
    context_.part = classes;
    execute_for({&command, 1}, classes, replies);
    context_.part.reset();
  }
  /// Executes commands as if there were no keys but those of `classes`, and no limit. The clocks of
  /// all classes advance.
  void execute_for(std::span<const Command> commands, const KeyClasses& classes, Replies& replies) {
    const KeyClasses& held = context_.held;
    context_.classes = {std::max(classes.first, held.first), std::min(classes.last, held.last)};
    execute(commands, replies, KvTable::kNoLimit);
    context_.classes = held;
  }

  /// If it has been started, the next execute() stops it.
  UndoLog& undo_log() { return undo_; }

  /// See OwnedService::hold().
  void hold(const KeyClasses& classes) { context_.held = context_.classes = classes; }

  KvTable::Owner& owner() { return owner_; }
  const KvJournal& journal() const { return redis_.journal(); }

 private:
  /// How many commands are looked up together, so that their cache misses overlap.
  static constexpr std::uint32_t kStaged = 64;
  /// The rest of an entry is loaded while so many earlier commands are executed. Loading all at
  /// once would stall the core, which waits for only about ten cache lines at a time.
  static constexpr std::size_t kLoadedAhead = 4;
  struct Staged {
    KvCommand command;
    CommandStatus status{};
    bool single_key = false;             // the command is valid and has one key, so `probe` is used
    redis::ParsedBody* redis = nullptr;  // If it is set, `command` has only the key.
    KvTable::Probe probe;
    const std::byte* likely_entry = nullptr;  // It may be stale, and serves only to prefetch.
  };

  void execute_all(std::span<const Command> commands, Replies& replies, std::int64_t weight_max);
  void execute_and_measure(std::span<const Command> part, Replies& replies,
                           std::int64_t weight_max);
  void note_if_unbounded(const Staged& part);
  std::uint64_t work_of_part(const Replies& replies) const;
  void stage(Bytes body, bool holds_all_classes, Staged& staged);
  void stage_redis(Bytes body, Staged& staged);
  void execute_staged(Staged& staged, const CommandHeader* header, Replies& replies,
                      std::int64_t weight_max);
  static void load_ahead(const Staged& staged, Bytes body);
  void prepare_recording(std::span<const Staged> all);
  void execute_and_record(Staged& staged, const Command& command, Replies& replies,
                          std::int64_t weight_max);
  bool needs_events(const Staged& staged) const;
  void execute_with_events(const Staged& staged, const CommandHeader* header, Replies& replies);
  bool holds_all(const KvCommand& command) const;

  KvTable& table_;
  KvTable::Owner owner_;
  UndoLog undo_{table_, owner_};
  std::array<Staged, kStaged> staged_;
  std::array<redis::ParsedBody, kStaged> parsed_;
  native::Context context_;
  redis::Executor redis_;
};

}  // namespace annulus::statemachine::kv
