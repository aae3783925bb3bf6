// Executes the commands of an EntityEngine on one worker. A write first runs the due timers of its
// entities, and then the call. Each of these invocations has a savepoint, so it can fail alone. An
// outer savepoint undoes all of them if memory is short, because such a write is never replayed.
// docs/internals/entities.md explains what a write does with the timers that it cannot run.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "services/entity/class_consumers.h"
#include "services/entity/entity_combinations.h"
#include "services/entity/entity_command.h"
#include "services/entity/open_entity.h"
#include "services/entity/timer_debt.h"
#include "services/kv/kv_journal.h"
#include "services/kv/undo/savepoint.h"

namespace annulus::statemachine::entity {

/// What the executors of one engine have in common.
struct SharedByExecutors {
  std::string name;
  std::uint8_t id;
  std::shared_ptr<const EntityService> service;
  kv::KvTable& table;
  const KeyClasses& held;
  EntityCounters counters{};
  UnlistedMaps unlisted{};
  EntityCombinations combinations{id, *service};
};

/// The weight of the whole state before a command, and its limit.
struct MemoryUse {
  std::int64_t used = 0;
  std::int64_t limit = 0;
};

class alignas(64) EntityExecutor {
 public:
  EntityExecutor(SharedByExecutors& shared, std::uint32_t worker)
      : shared_(shared), worker_(worker) {}

  /// `memory` is null if the command is known to fit. A tick or status covers only `part`.
  void execute(const Command& command, const MemoryUse* memory, const KeyClasses& part,
               Replies& replies);

  /// The next execute() appends its inverse: undo records, its PendingCounts, and their number.
  void record_inverse(std::vector<std::byte>& inverse) { undo_.start(inverse); }
  void apply_inverse(std::span<const std::byte> inverse);
  void release_inverse(std::span<const std::byte> inverse);

  /// The weight that does not count toward the memory limit yet. The other workers must be idle.
  std::int64_t timer_debt() { return debt_.total(shared_.held); }

  kv::KvTable::Owner& owner() { return owner_; }
  /// The changes of the last command, if that was a call which spans key classes.
  const kv::KvJournal& journal() const { return journal_; }
  /// Whether the last tick has changed the correction or the mark of a clock.
  bool has_changed_offset() const { return has_changed_offset_; }

 private:
  using Reply = EntityService::Reply;

  Reply dispatch(const EntityCommand& command, const MemoryUse* memory, const KeyClasses& part);
  std::uint8_t timer_flags() const;
  Reply tick(std::uint64_t time_ms, const KeyClasses& part);
  Reply timer_status(const KeyClasses& part);
  void measure(std::uint32_t key_class);
  Reply run_call(OpenEntity& entity, const EntityCommand& command);
  Reply read(const EntityCommand& command);
  Reply write(const EntityCommand& command, const MemoryUse* memory);
  bool is_checked_everywhere(const MemoryUse& memory, const Route& route, std::int64_t borrowed);
  OpenEntities open(std::span<const std::string> names);
  Reply call_after_timers(OpenEntities entities, const EntityCommand& command,
                          const MemoryUse* memory);
  Reply call_behind_waiting_timers(OpenEntities entities, const EntityCommand& command,
                                   const MemoryUse* memory);
  Reply call_atomically(OpenEntities entities, const EntityCommand& command);
  Reply answer_timer_request(const RequestHead& request);
  bool run_class_timers(std::uint32_t key_class);
  bool retry_parked_timers(std::uint32_t key_class);
  bool run_timers_on_credit(OpenEntities entities, const EntityCommand& command, bool resumes);
  bool run_postponed_timers(OpenEntities only);
  bool run_entity_timers(OpenEntities entities);
  bool run_first_timer(OpenEntities only);
  bool run_timer(OpenEntities only, const TimerQueue::Timer& timer);
  void park(OpenEntity& entity, const TimerQueue::Timer& timer);
  void report_failed_timer(const OpenEntity& entity, std::uint64_t id, const Reply& reply,
                           bool is_parked);
  template <typename Call>
  Reply invoke(OpenEntities entities, const Call& call);
  template <typename Call>
  Reply invoke_atomically(OpenEntities entities, std::int64_t growth_max, const Call& call);
  void commit(OpenEntities entities, bool has_succeeded, std::int64_t growth_left);
  void settle_counts();
  bool is_replaying() const { return replies_->instance() == 0; }

  SharedByExecutors& shared_;
  const std::uint32_t worker_;
  kv::KvTable::Owner owner_;
  kv::UndoLog undo_{shared_.table, owner_};
  kv::Savepoint command_savepoint_{owner_, undo_};
  kv::Savepoint invocation_savepoint_{owner_, undo_};
  kv::KvJournal journal_;
  EntityStore store_{shared_.table, owner_};
  ClassTimers class_timers_{store_};
  ClassConsumers class_consumers_{store_};
  TimerDebt debt_{store_};
  Invocation invocation_{shared_.counters};
  std::vector<std::unique_ptr<OpenEntity>> entities_;
  std::uint64_t failed_timers_ = 0;
  std::uint32_t ticks_ = 0;
  std::string measured_;  // the name of the entity whose lags are being measured

  // These describe the current command.
  const Replies* replies_ = nullptr;
  const CommandHeader* header_ = nullptr;
  bool has_changed_offset_ = false;
  bool may_be_undone_ = false;  // as a whole, for lack of memory or with its inverse
  bool ignores_limit_ = false;  // It adds a few bytes, without which no memory could be freed.
  std::uint32_t timers_run_ = 0;
  std::uint32_t timers_max_ = 0;
  std::int64_t allowance_ = 0;
  std::int64_t call_growth_ = 0;
  std::int64_t accepted_growth_ = 0;
  std::int64_t accepted_growth_max_ = 0;
};

}  // namespace annulus::statemachine::entity
