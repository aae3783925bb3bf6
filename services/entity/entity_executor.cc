#include "services/entity/entity_executor.h"

#include <algorithm>
#include <bit>
#include <cstdio>
#include <utility>

#include "services/kv/kv_key_space.h"
#include "statemachine/batch/timer_flags.h"
#include "statemachine/execution/worker/costly_calls.h"

namespace annulus::statemachine::entity {
namespace {

constexpr const char* kTimersComeFirst = "the entity has many timers to run first; try again";
constexpr const char* kTooManyTimersDue =
    "the entity's due timers must run first, and add more than a write may. The command was not "
    "executed; send it again later";
constexpr const char* kTimersLackMemory =
    "the entity's due timers must run first, and wait for memory. The command was not executed. "
    "Remove data, or raise the service's memory_mb";
/// A tick visits an eighth of the key classes, and so at most 512 entities with consumers.
constexpr std::uint32_t kTicksPerMeasurement = 8;
constexpr std::uint64_t kEntitiesPerMeasurement = 16;

/// The other statuses mean something to the engine or to its clients.
bool may_be_returned(CommandStatus status) {
  return status <= CommandStatus::kTooLarge || status == CommandStatus::kWrongType ||
         status == CommandStatus::kFailed;
}

bool is_known_request(const RequestHead& request, Rules rules) {
  if (request.has_holders()) return rules.fences_consumers();
  if (request.is_of_consumer()) return rules.has_event_consumers();
  return request.kind != RequestKind::kRunTimers || request.count == 0 || rules.parks_timers();
}

/// Takes the counts off the end of an inverse, which leaves its undo records.
std::span<const PendingCount> take_counts(std::span<const std::byte>& inverse) {
  CHECK(inverse.size() >= sizeof(u64le));
  const std::uint64_t count = *reinterpret_cast<const u64le*>(inverse.last(sizeof(u64le)).data());
  inverse = inverse.first(inverse.size() - sizeof(u64le) - count * sizeof(PendingCount));
  return {reinterpret_cast<const PendingCount*>(inverse.data() + inverse.size()), count};
}

/// Timers may use all of the headroom, since their entity waits for them. A call that shrinks its
/// maps may use half of it, for its events.
bool exceeds_limit(const MemoryUse& memory, std::int64_t timer_growth, std::int64_t call_growth,
                   bool shrinks_maps) {
  const std::int64_t headroom = kv::with_headroom(memory.limit) - memory.limit;
  const std::int64_t excess = memory.used + timer_growth + call_growth - memory.limit;
  if (timer_growth + call_growth <= 0) return false;
  if (call_growth <= 0) return excess > headroom;
  return excess > (shrinks_maps ? headroom / 2 : 0);
}

}  // namespace

void EntityExecutor::execute(const Command& command, const MemoryUse* memory,
                             const KeyClasses& part, Replies& replies) {
  replies_ = &replies;
  header_ = command.header;
  invocation_.rules = owner_.rules = replies.rules();
  invocation_.version = replies.version();
  journal_.clear();
  const Reply reply = dispatch(EntityCommand(*shared_.service, command.body), memory, part);
  settle_counts();
  undo_.stop();
  // Only the text of an error can be too long here.
  const std::span<std::byte> room = replies.reserve(static_cast<std::uint32_t>(reply.bytes.size()));
  std::copy_n(kv::as_bytes(reply.bytes).begin(), room.size(), room.begin());
  replies.done(reply.status, static_cast<std::uint32_t>(room.size()));
}

EntityExecutor::Reply EntityExecutor::dispatch(const EntityCommand& command,
                                               const MemoryUse* memory, const KeyClasses& part) {
  const KeyClasses classes{command.route().first_class, command.route().last_class};
  if (command.request() != nullptr && classes.first != classes.last) {
    return command.writes() ? tick(command.request()->number, part) : timer_status(part);
  }
  if (classes.first != classes.last) shared_.combinations.note(worker_, command.entities());
  if (!shared_.held.has(classes)) return CommandStatus::kOtherPartition;
  if (command.request() != nullptr && !is_known_request(*command.request(), owner_.rules)) {
    return {CommandStatus::kMalformed, std::string(kReservedBytes)};
  }
  if (const auto& error = command.error()) return *error;
  invocation_.writes = command.writes();
  if (!command.writes()) return read(command);
  command.for_each_class([this](std::uint32_t c) { shared_.unlisted.before_write(store_, c); });
  Reply reply = write(command, memory);
  command.for_each_class([this](std::uint32_t c) { shared_.unlisted.after_write(store_, c); });
  return reply;
}

std::uint8_t EntityExecutor::timer_flags() const {
  return header_ != nullptr && owner_.rules.has_timer_flags() ? header_->flags : 0;
}

EntityExecutor::Reply EntityExecutor::tick(std::uint64_t time_ms, const KeyClasses& part) {
  const std::uint8_t flags = timer_flags();
  // Every write of a client has a session. Those of a test harness have none.
  const CommandHeader* const sender = header_ != nullptr ? header_ : replies_->group();
  if (owner_.rules.has_timer_flags() && sender != nullptr && sender->session != 0 &&
      !is_tick_flag(flags)) {
    return CommandStatus::kMalformed;
  }
  has_changed_offset_ = false;
  ++ticks_;
  for (std::uint32_t c = part.first; c <= std::min(part.last, kv::kKeyClasses - 1); ++c) {
    has_changed_offset_ |= store_.tick(c, time_ms, flags);
    if ((c + ticks_) % kTicksPerMeasurement == 0 && shared_.held.has(c)) measure(c);
  }
  shared_.counters.consumer_lags().set_held(shared_.held.first, shared_.held.last);
  return timer_status(part);
}

void EntityExecutor::measure(std::uint32_t key_class) {
  static_assert(ConsumerLags::kClasses == kv::kKeyClasses &&
                StalledTimers::kClasses == kv::kKeyClasses);
  shared_.counters.stalled_timers().set(
      key_class, {class_timers_.parked_count(key_class), class_timers_.waiting_count(key_class)});
  ConsumerLags::OfClass& lags = shared_.counters.consumer_lags().of_class(key_class);
  const dataplane::TurnGap::Turn turn(lags.gap);
  if (!turn) return;
  class_consumers_.open(key_class);
  const std::uint64_t end = std::min(class_consumers_.size(), lags.rank + kEntitiesPerMeasurement);
  for (; lags.rank < end; ++lags.rank) {
    measured_ = class_consumers_.at(lags.rank);
    OpenEntity& entity = *open({&measured_, 1})[0];
    entity.events().for_each_lag(
        [&lags](std::string_view consumer, std::uint64_t lag) { lags.add(consumer, lag); });
    entity.close();
  }
  if (lags.rank >= class_consumers_.size()) lags.end_round();
}

EntityExecutor::Reply EntityExecutor::timer_status(const KeyClasses& part) {
  static_assert(sizeof(TimerStatusPart) <= kReplyBytesLeast &&
                8 * sizeof(TimerStatusPart::due) == kv::kKeyClasses);
  TimerStatusPart status{};
  const std::uint32_t last = std::min({part.last, shared_.held.last, kv::kKeyClasses - 1});
  for (std::uint32_t c = std::max(part.first, shared_.held.first); c <= last; ++c) {
    const std::uint64_t time_ms = class_timers_.first(c).time_ms;
    const std::uint64_t mark =
        shared_.table.clocks()[c].is_provisional ? TimerStatusPart::kProvisionalBit : 0;
    status.clock_ms = std::max(status.clock_ms.get(), store_.now_ms(c) | mark);
    if (time_ms != 0) status.add_timer(time_ms + store_.correction_ms(c));
    // An entity with parked timers is listed too.
    const bool is_due =
        time_ms != 0 && (time_ms <= store_.ordered_ms(c) || class_timers_.due_retry(c));
    if (is_due || debt_.of(c) != 0) {
      status.due[c / 8] |= static_cast<std::uint8_t>(1U << (c % 8));
    }
  }
  return std::string(kv::as_text(kv::object_bytes(status)));
}

/// An entity that is named twice is opened once.
OpenEntities EntityExecutor::open(std::span<const std::string> names) {
  std::size_t count = 0;
  for (auto name = names.begin(); name != names.end(); ++name) {
    if (std::find(names.begin(), name, *name) != name) continue;
    if (count == entities_.size()) {
      entities_.push_back(std::make_unique<OpenEntity>(store_, invocation_, shared_.unlisted));
    }
    entities_[count++]->open({*name, kv::class_of(entity_hash(*name))});
  }
  return {entities_.data(), count};
}

/// Makes the call, and turns whatever went wrong in it into the reply.
template <typename Call>
EntityExecutor::Reply EntityExecutor::invoke(OpenEntities entities, const Call& call) {
  ++costly_calls;
  invocation_.entities = entities;
  invocation_.refusal.reset();
  invocation_.keeps_changes = false;
  try {
    Reply reply = call(*entities[0]);
    if (invocation_.refusal) {
      reply = *invocation_.refusal;
    } else if (!may_be_returned(reply.status)) {
      reply = {CommandStatus::kFailed, std::string("execute() returned the reserved status ") +
                                           to_string(reply.status) + ". Return kRefused instead"};
    }
    invocation_.require_size(
        "the reply", reply.bytes.size(),
        std::min<std::size_t>(replies_->reply_bytes_max(), EntityService::kMessageBytesMax));
    return reply;
  } catch (...) {
    return invocation_.refusal.value_or(Reply(CommandStatus::kFailed, text_of_current_exception()));
  }
}

/// The growth leaves out the index of timers. Its weight depends on other entities of the class,
/// whose commands a loading replica may execute in another order.
template <typename Call>
EntityExecutor::Reply EntityExecutor::invoke_atomically(OpenEntities entities,
                                                        std::int64_t growth_max, const Call& call) {
  const std::size_t counts_before = invocation_.counts.size();
  const std::int64_t weight_before = owner_.weight;
  invocation_.growth_max = growth_max;
  invocation_.item_growth = invocation_.map_growth = 0;
  invocation_.has_outgrown = false;
  invocation_savepoint_.begin();
  Reply reply = invoke(entities, call);
  const std::int64_t allowed = std::min(growth_max, accepted_growth_max_ - accepted_growth_);
  const bool has_succeeded = invocation_.keeps_changes_after(reply.status);
  commit(entities, has_succeeded, allowed - (owner_.weight - weight_before));
  const std::int64_t growth = owner_.weight - weight_before;
  if (has_succeeded && growth > growth_max) {
    invocation_.has_outgrown = true;
    reply = {CommandStatus::kTooLarge, invocation_.describe_growth()};
  } else if (has_succeeded && accepted_growth_ + growth > accepted_growth_max_) {
    reply = {CommandStatus::kTryAgain, kTimersComeFirst};
  }
  if (invocation_.keeps_changes_after(reply.status)) {
    accepted_growth_ += growth;
    for (const auto& entity : entities) {
      if (replies_->hints() != nullptr && entity->has_new_events()) {
        replies_->hints()->raise(event_topic(shared_.id, entity->name().text));
      }
      entity->accept(class_timers_);
    }
  } else {
    invocation_savepoint_.roll_back();
    invocation_.counts.resize(counts_before);
    for (const auto& entity : entities) entity->reject();
  }
  invocation_savepoint_.end();
  return reply;
}

/// A collection changes its pages in place, and gives the undo log its inverse when it commits.
/// That is left out if nothing can take the changes back any more.
void EntityExecutor::commit(OpenEntities entities, bool has_succeeded, std::int64_t growth_left) {
  std::int64_t growth_max = invocation_.item_growth;
  for (const auto& entity : entities) growth_max += entity->commit_overhead_max();
  const bool is_final = has_succeeded && !may_be_undone_ && growth_max <= growth_left;
  const std::int64_t weight_before = owner_.weight;
  kv::UndoLog* const undo = std::exchange(owner_.undo, is_final ? nullptr : owner_.undo);
  for (const auto& entity : entities) entity->commit();
  owner_.undo = undo;
  CHECK(!is_final || owner_.weight - weight_before <= growth_left);
}

inline EntityExecutor::Reply EntityExecutor::run_call(OpenEntity& entity,
                                                      const EntityCommand& command) {
  const RequestHead* const request = command.request();
  if (request == nullptr) return shared_.service->execute(entity.context(), command.body());
  const EventCursor cursor{request->number, request->check};
  if (!request->is_of_consumer()) return entity.events().read(cursor, request->count);
  const std::string_view consumer = request->consumer(command.body());
  const Holders holders = request->holders(command.body());
  EventLog& log = entity.events();
  if (request->reads_events()) return log.read_as(consumer, holders.own, cursor);
  if (request->removes_consumer()) return log.remove_consumer(consumer, holders.own);
  // A consumer from level 7 grows by its holder, and must still be able to drain a full service.
  ignores_limit_ = holders.own.get() != holders.replaced.get() && log.has_consumer(consumer);
  return log.acknowledge(consumer, holders, cursor);
}

EntityExecutor::Reply EntityExecutor::read(const EntityCommand& command) {
  const OpenEntities entities = open(command.entities());
  Reply reply = invoke(entities, [&](OpenEntity& entity) { return run_call(entity, command); });
  for (const auto& entity : entities) entity->close();
  return reply;
}

EntityExecutor::Reply EntityExecutor::write(const EntityCommand& command, const MemoryUse* memory) {
  const Route& route = command.route();
  const std::int64_t weight_before = owner_.weight;
  may_be_undone_ = memory != nullptr || undo_.records() != nullptr;
  ignores_limit_ = false;
  timers_run_ = 0;
  accepted_growth_ = call_growth_ = 0;
  timers_max_ = kTimersPerCommand;
  accepted_growth_max_ = allowance_ =
      kTimerGrowthBytes + EntityService::kGrowthBytesMax +
      std::max(command.call_growth_max(), EntityService::kGrowthBytesMax);
  owner_.journal = route.first_class != route.last_class ? &journal_ : nullptr;
  command_savepoint_.begin();

  const OpenEntities entities = open(command.entities());
  Reply reply = entities.empty() ? answer_timer_request(*command.request())
                                 : call_after_timers(entities, command, memory);

  const std::int64_t timer_growth = owner_.weight - weight_before - call_growth_;
  const std::int64_t excess = accepted_growth_ - allowance_;
  const std::int64_t borrowed = excess > 0 ? debt_.add(route.first_class, excess) : 0;
  CHECK(owner_.weight - weight_before - borrowed <= std::int64_t{route.growth});
  if (memory != nullptr && reply.status != CommandStatus::kNoSpace && !ignores_limit_ &&
      exceeds_limit(*memory, timer_growth, call_growth_, invocation_.map_growth < 0) &&
      (!owner_.rules.has_timer_debt() || is_checked_everywhere(*memory, route, borrowed))) {
    reply = {CommandStatus::kNoSpace, "the service is full. Remove data, or raise its memory_mb"};
  }
  if (reply.status == CommandStatus::kNoSpace) [[unlikely]] {
    command_savepoint_.roll_back();
    invocation_.counts.clear();
    ++owner_.refusals;
  }
  command_savepoint_.end();
  owner_.journal = nullptr;
  return reply;
}

/// Other replicas may not check a command whose allowance fits beside the debts, so only a command
/// for which this is true may get kNoSpace.
bool EntityExecutor::is_checked_everywhere(const MemoryUse& memory, const Route& route,
                                           std::int64_t borrowed) {
  return memory.used - (timer_debt() - borrowed) + route.growth > memory.limit;
}

/// The later commands of the write's session may be running already, so from level 7 on it is never
/// handed back. If it cannot run all due timers, it passes them at level 7, and is refused later.
inline EntityExecutor::Reply EntityExecutor::call_after_timers(OpenEntities entities,
                                                               const EntityCommand& command,
                                                               const MemoryUse* memory) {
  const auto has_overdue_timer = [](const auto& entity) {
    return entity->has_due_timer() || entity->are_timers_postponed();
  };
  if (std::ranges::any_of(entities, has_overdue_timer)) {
    if (!owner_.rules.has_timer_debt()) {
      if (!run_entity_timers(entities)) return {CommandStatus::kTryAgain, kTimersComeFirst};
    } else if (command.request() != nullptr) {
      // Timers could keep a consumer from freeing the memory of a full service.
    } else if (!owner_.rules.parks_timers()) {
      run_timers_on_credit(entities, command, /*resumes=*/false);
    } else {
      const auto waits_for_driver = [](const auto& entity) {
        return entity->are_timers_postponed() && !entity->waits_for_memory();
      };
      if (std::ranges::any_of(entities, waits_for_driver) ||
          !run_timers_on_credit(entities, command, /*resumes=*/false)) {
        return {CommandStatus::kTooLarge, kTooManyTimersDue};
      }
      if (std::ranges::any_of(entities, has_overdue_timer)) {
        return call_behind_waiting_timers(entities, command, memory);
      }
    }
  }
  return call_atomically(entities, command);
}

/// A replay does not know whether memory is still short. So the call comes first, and is kept if it
/// shrinks the state. Otherwise it is undone, and follows the timers like any other.
EntityExecutor::Reply EntityExecutor::call_behind_waiting_timers(OpenEntities entities,
                                                                 const EntityCommand& command,
                                                                 const MemoryUse* memory) {
  accepted_growth_max_ = accepted_growth_ - 1;
  Reply reply = call_atomically(entities, command);
  if (invocation_.keeps_changes_after(reply.status)) return reply;
  if (memory != nullptr && is_checked_everywhere(*memory, command.route(), 0)) {
    return {CommandStatus::kNoSpace, kTimersLackMemory};
  }
  const auto waits_for_memory = [](const auto& entity) { return entity->waits_for_memory(); };
  if (!run_timers_on_credit(entities, command, /*resumes=*/true)) {
    const bool still_waits = std::ranges::any_of(entities, waits_for_memory);
    return {CommandStatus::kTooLarge, still_waits ? kTimersLackMemory : kTooManyTimersDue};
  }
  for (const auto& entity : entities) CHECK(!entity->has_due_timer() && !waits_for_memory(entity));
  return call_atomically(entities, command);
}

EntityExecutor::Reply EntityExecutor::call_atomically(OpenEntities entities,
                                                      const EntityCommand& command) {
  const std::int64_t weight_before = owner_.weight;
  Reply reply = invoke_atomically(entities, command.call_growth_max(),
                                  [&](OpenEntity& entity) { return run_call(entity, command); });
  call_growth_ = owner_.weight - weight_before;
  return reply;
}

EntityExecutor::Reply EntityExecutor::answer_timer_request(const RequestHead& request) {
  const auto key_class = static_cast<std::uint32_t>(request.number);
  const bool postpones = timer_flags() == kPostponeTimers;
  ignores_limit_ = postpones && owner_.rules.parks_timers();
  accepted_growth_max_ = allowance_ += request.count;
  // If a large timer gets kNoSpace, no other timer is undone or postponed with it.
  if (request.count != 0) timers_max_ = 1;
  const bool is_done = run_class_timers(key_class) && retry_parked_timers(key_class);
  const std::int64_t debt = debt_.repay(key_class, allowance_ - accepted_growth_);
  const bool is_stuck = !is_done && timers_run_ == 0;
  if (owner_.rules.parks_timers() && !postpones && (is_stuck || debt > allowance_)) {
    return std::string(kMoreGrowthNeeded);
  }
  return std::string(is_done && debt == 0 ? "" : kMoreTimersDue);
}

/// Returns false if timers of the class may still be due.
bool EntityExecutor::run_class_timers(std::uint32_t key_class) {
  for (;;) {
    const ClassTimers::First first = class_timers_.first(key_class);
    if (first.time_ms == 0 || first.time_ms > store_.ordered_ms(key_class)) return true;
    const OpenEntities only = open({&first.entity, 1});
    if (timer_flags() == kPostponeTimers) {
      only[0]->postpone_timers(class_timers_,
                               owner_.rules.parks_timers() ? EntityRecord::kMemoryBit : 0);
      return false;
    }
    if (only[0]->are_timers_postponed()) {
      // They get a request of their own, because a refusal would undo the timers of others too.
      if (timers_run_ == 0) run_postponed_timers(only);
      return false;
    }
    if (!run_first_timer(only)) return false;
  }
}

/// Returns false if further ones are to be tried. They never share a request with other timers,
/// because a refusal would undo those too.
bool EntityExecutor::retry_parked_timers(std::uint32_t key_class) {
  const bool has_run_others = timers_run_ != 0;
  while (const std::optional<ClassTimers::Parked> due = class_timers_.due_retry(key_class)) {
    if (has_run_others || timers_run_ == timers_max_) return false;
    const OpenEntities only = open({&due->entity, 1});
    if (timer_flags() == kPostponeTimers) {
      park(*only[0], due->timer);
      return false;
    }
    if (!run_timer(only, due->timer)) return false;
  }
  return true;
}

/// Returns false if even the credit does not suffice. With `resumes`, it runs postponed timers too.
bool EntityExecutor::run_timers_on_credit(OpenEntities entities, const EntityCommand& command,
                                          bool resumes) {
  const std::int64_t credit = debt_.credit(command.route().first_class);
  timers_max_ = UINT32_MAX;
  accepted_growth_max_ = allowance_ + credit - command.call_growth_max();
  auto stuck = entities.begin();
  for (; stuck != entities.end(); ++stuck) {
    const OpenEntities only{stuck, 1};
    const bool is_resumed = resumes && only[0]->are_timers_postponed();
    if (!(is_resumed ? run_postponed_timers(only) : run_entity_timers(only))) break;
  }
  accepted_growth_max_ += command.call_growth_max();
  if (stuck == entities.end()) return true;
  // Each further write would otherwise have the same credit until the next tick.
  if (owner_.rules.parks_timers()) {
    if ((*stuck)->has_due_timer()) (*stuck)->leave_timers_to_driver(class_timers_);
  } else if (credit != 0) {
    for (const auto& entity : entities) {
      if (entity->has_due_timer()) entity->postpone_timers(class_timers_, 0);
    }
  }
  return false;
}

/// Returns false if timers of the entity are still due. They stay postponed if none has run.
bool EntityExecutor::run_postponed_timers(OpenEntities only) {
  const std::uint64_t mark = only[0]->record().first_timer_ms;
  const std::uint32_t run_before = timers_run_;
  only[0]->resume_timers(class_timers_);
  if (run_entity_timers(only)) return true;
  if (timers_run_ == run_before) only[0]->mark_timers(class_timers_, mark);
  return false;
}

/// Returns false if timers of the entities are still due.
bool EntityExecutor::run_entity_timers(OpenEntities entities) {
  for (const auto& entity : entities) {
    while (entity->has_due_timer()) {
      if (!run_first_timer({&entity, 1})) return false;
    }
  }
  return true;
}

/// Returns false if the command may not run another timer.
bool EntityExecutor::run_first_timer(OpenEntities only) {
  if (timers_run_ == timers_max_) return false;
  if (accepted_growth_ >= kTimerGrowthBytes && !owner_.rules.shares_timer_allowance()) {
    return false;
  }
  CHECK(only[0]->has_due_timer());
  return run_timer(only, only[0]->timers().first());
}

/// Returns false, with nothing changed, if the timer adds more than the command has left.
bool EntityExecutor::run_timer(OpenEntities only, const TimerQueue::Timer& timer) {
  constexpr std::int64_t kTimerGrowthMax = EntityService::kGrowthBytesMax + kExtraGrowthBytesMax;
  OpenEntity& entity = *only[0];
  const bool parks = owner_.rules.parks_timers();
  const std::int64_t left = accepted_growth_max_ - accepted_growth_;
  const std::int64_t growth_max =
      parks ? std::min(left, kTimerGrowthMax) : EntityService::kGrowthBytesMax;
  TimerGuard& guard = shared_.counters.timer_guard();
  const bool may_run = guard.begin(worker_, header_, entity.name().text, timer.id, timer.time_ms);
  const Reply reply = invoke_atomically(only, growth_max, [&](OpenEntity&) {
    if (!may_run) return Reply(CommandStatus::kRefused, "it is listed in skip");
    CHECK(entity.timers().cancel(timer.id));
    shared_.service->on_timer(entity.context(), timer.id);
    return Reply(CommandStatus::kOk);
  });
  guard.end(worker_);
  if (reply.status == CommandStatus::kTryAgain) return false;
  if (reply.status != CommandStatus::kOk) {
    if (parks && may_run) {
      // The timer's entry in the index of its class counts with its upper bound.
      const std::int64_t listing = timer.is_parked() ? 0 : ClassTimers::kGrowthBytesMax;
      if (listing > left || (invocation_.has_outgrown && left < kTimerGrowthMax)) return false;
      accepted_growth_ += listing;
      park(entity, timer);
    } else {
      CHECK(entity.timers().cancel(timer.id));
      entity.commit();
      entity.accept(class_timers_);
    }
    report_failed_timer(entity, timer.id, reply, parks && may_run);
  }
  ++timers_run_;
  invocation_.counts.push_back({EntityCounters::kTimers, 1});
  return true;
}

void EntityExecutor::park(OpenEntity& entity, const TimerQueue::Timer& timer) {
  entity.timers().set(timer.parked(store_.ordered_ms(entity.name().key_class)));
  entity.commit();
  entity.accept(class_timers_);
}

/// A service can have any number of such timers, so ever fewer of them are logged.
void EntityExecutor::report_failed_timer(const OpenEntity& entity, std::uint64_t id,
                                         const Reply& reply, bool is_parked) {
  invocation_.counts.push_back({EntityCounters::kTimerFailures, 1});
  if (is_replaying() || !std::has_single_bit(++failed_timers_)) return;
  std::fprintf(stderr,
               "warning: service '%s' failed in timer %llu of entity %s with %s. The timer's "
               "changes were undone, and %s\n",
               shared_.name.c_str(), static_cast<unsigned long long>(id),
               quoted_name(entity.name().text).c_str(), quoted_name(reply.bytes).c_str(),
               is_parked ? "it is parked and will be tried again" : "it will not run again");
}

/// The counts of a command that may still be taken back wait in its inverse.
void EntityExecutor::settle_counts() {
  std::vector<PendingCount>& counts = invocation_.counts;
  if (std::vector<std::byte>* const inverse = undo_.records()) {
    const u64le count = counts.size();
    for (const kv::Bytes bytes : {std::as_bytes(std::span(counts)), kv::object_bytes(count)}) {
      inverse->insert(inverse->end(), bytes.begin(), bytes.end());
    }
  } else if (!is_replaying()) {
    for (const PendingCount& each : counts) shared_.counters.add(worker_, each.index, each.amount);
  }
  counts.clear();
}

void EntityExecutor::apply_inverse(std::span<const std::byte> inverse) {
  take_counts(inverse);
  undo_.roll_back(inverse);
}

void EntityExecutor::release_inverse(std::span<const std::byte> inverse) {
  for (const PendingCount& each : take_counts(inverse)) {
    shared_.counters.add(worker_, each.index, each.amount);
  }
  undo_.release(inverse);
}

}  // namespace annulus::statemachine::entity
