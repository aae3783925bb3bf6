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
/// A tick visits an eighth of the key classes, and so at most 512 entities with consumers.
constexpr std::uint32_t kTicksPerMeasurement = 8;
constexpr std::uint64_t kEntitiesPerMeasurement = 16;

/// The other statuses mean something to the engine or to its clients.
bool may_be_returned(CommandStatus status) {
  return status <= CommandStatus::kTooLarge || status == CommandStatus::kWrongType ||
         status == CommandStatus::kFailed;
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
  if (command.request() != nullptr && command.request()->is_of_consumer() &&
      !owner_.rules.has_event_consumers()) {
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
    if ((c + ticks_) % kTicksPerMeasurement == 0 && shared_.held.has(c)) measure_lags(c);
  }
  shared_.counters.consumer_lags().set_held(shared_.held.first, shared_.held.last);
  return timer_status(part);
}

void EntityExecutor::measure_lags(std::uint32_t key_class) {
  static_assert(ConsumerLags::kClasses == kv::kKeyClasses);
  ConsumerLags::OfClass& lags = shared_.counters.consumer_lags().of_class(key_class);
  const std::unique_lock lock(lags.mutex, std::try_to_lock);
  if (!lock.owns_lock()) return;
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
    if ((time_ms != 0 && time_ms <= store_.ordered_ms(c)) || debt_.of(c) != 0) {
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
  invocation_savepoint_.begin();
  Reply reply = invoke(entities, call);
  const std::int64_t allowed = std::min(growth_max, accepted_growth_max_ - accepted_growth_);
  const bool has_succeeded = invocation_.keeps_changes_after(reply.status);
  commit(entities, has_succeeded, allowed - (owner_.weight - weight_before));
  const std::int64_t growth = owner_.weight - weight_before;
  if (has_succeeded && growth > growth_max) {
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
  return request->kind == RequestKind::kAcknowledge ? entity.events().acknowledge(consumer, cursor)
                                                    : entity.events().remove_consumer(consumer);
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
  timers_run_ = 0;
  accepted_growth_ = 0;
  timers_max_ = kTimersPerCommand;
  const std::int64_t allowance =
      kTimerGrowthBytes + EntityService::kGrowthBytesMax +
      std::max(command.call_growth_max(), EntityService::kGrowthBytesMax);
  accepted_growth_max_ = allowance;
  owner_.journal = route.first_class != route.last_class ? &journal_ : nullptr;
  command_savepoint_.begin();

  const OpenEntities entities = open(command.entities());
  const bool has_credit = owner_.rules.has_timer_debt();
  bool are_timers_done = true;
  if (entities.empty()) {
    are_timers_done = run_class_timers(route.first_class);
    if (debt_.repay(route.first_class, allowance - accepted_growth_)) are_timers_done = false;
  } else if (has_credit) {
    // Timers could keep a consumer from freeing the memory of a full service.
    if (command.request() == nullptr) run_timers_on_credit(entities, command);
  } else {
    are_timers_done = run_entity_timers(entities);
  }
  const std::int64_t timer_growth = owner_.weight - weight_before;
  const auto call = [&](OpenEntity& entity) { return run_call(entity, command); };
  Reply reply = [&]() -> Reply {
    if (entities.empty()) return std::string(are_timers_done ? "" : kMoreTimersDue);
    if (are_timers_done) return invoke_atomically(entities, command.call_growth_max(), call);
    return {CommandStatus::kTryAgain, kTimersComeFirst};
  }();

  const std::int64_t call_growth = owner_.weight - weight_before - timer_growth;
  const std::int64_t borrowed =
      accepted_growth_ > allowance ? debt_.add(route.first_class, accepted_growth_ - allowance) : 0;
  CHECK(owner_.weight - weight_before - borrowed <= std::int64_t{route.growth});
  // Other replicas do not check a command whose allowance fits beside the debts.
  if (memory != nullptr &&
      exceeds_limit(*memory, timer_growth, call_growth, invocation_.map_growth < 0) &&
      (!has_credit || memory->used - (timer_debt() - borrowed) + route.growth > memory->limit)) {
    command_savepoint_.roll_back();
    invocation_.counts.clear();
    ++owner_.refusals;
    reply = {CommandStatus::kNoSpace, "the service is full. Remove data, or raise its memory_mb"};
  }
  command_savepoint_.end();
  owner_.journal = nullptr;
  return reply;
}

/// Returns false if timers of the class may still be due.
bool EntityExecutor::run_class_timers(std::uint32_t key_class) {
  for (;;) {
    const ClassTimers::First first = class_timers_.first(key_class);
    if (first.time_ms == 0 || first.time_ms > store_.ordered_ms(key_class)) return true;
    const OpenEntities only = open({&first.entity, 1});
    if (timer_flags() == kPostponeTimers) {
      only[0]->postpone_timers(class_timers_);
      return false;
    }
    if (only[0]->are_timers_postponed()) {
      // They get a request of their own, because a refusal would undo the timers of others too.
      if (timers_run_ != 0) return false;
      only[0]->resume_timers(class_timers_);
      run_entity_timers(only);
      return false;
    }
    if (!run_first_timer(only)) return false;
  }
}

/// The later commands of the write's session may be running already, so it cannot be handed back.
/// It goes ahead of the timers for which even the credit does not suffice.
void EntityExecutor::run_timers_on_credit(OpenEntities entities, const EntityCommand& command) {
  const auto has_due_timer = [](const auto& entity) { return entity->has_due_timer(); };
  if (std::ranges::none_of(entities, has_due_timer)) return;
  const std::int64_t credit = debt_.credit(command.route().first_class);
  timers_max_ = UINT32_MAX;
  accepted_growth_max_ += credit - command.call_growth_max();
  if (!run_entity_timers(entities) && credit != 0) {
    // Each further write would otherwise have the same credit until the next tick.
    for (const auto& entity : entities) {
      if (entity->has_due_timer()) entity->postpone_timers(class_timers_);
    }
  }
  accepted_growth_max_ += command.call_growth_max();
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
  ++timers_run_;
  OpenEntity& entity = *only[0];
  CHECK(entity.has_due_timer());
  const TimerQueue::Timer timer = entity.timers().first();
  const std::uint64_t id = timer.id;
  TimerGuard& guard = shared_.counters.timer_guard();
  const bool may_run = guard.begin(worker_, header_, entity.name().text, id, timer.time_ms);
  const Reply reply = invoke_atomically(only, EntityService::kGrowthBytesMax, [&](OpenEntity&) {
    if (!may_run) return Reply(CommandStatus::kRefused, "it is listed in skip");
    CHECK(entity.timers().cancel(id));
    shared_.service->on_timer(entity.context(), id);
    return Reply(CommandStatus::kOk);
  });
  guard.end(worker_);
  if (reply.status == CommandStatus::kTryAgain) return false;
  invocation_.counts.push_back({EntityCounters::kTimers, 1});
  if (reply.status == CommandStatus::kOk) return true;
  CHECK(entity.timers().cancel(id));
  entity.commit();
  entity.accept(class_timers_);
  report_failed_timer(entity, id, reply);
  return true;
}

/// A service can have any number of such timers, so ever fewer of them are logged.
void EntityExecutor::report_failed_timer(const OpenEntity& entity, std::uint64_t id,
                                         const Reply& reply) {
  invocation_.counts.push_back({EntityCounters::kTimerFailures, 1});
  if (is_replaying() || !std::has_single_bit(++failed_timers_)) return;
  std::fprintf(stderr,
               "warning: service '%s' failed in timer %llu of entity %s with %s. The timer's "
               "changes were undone, and it will not run again\n",
               shared_.name.c_str(), static_cast<unsigned long long>(id),
               quoted_name(entity.name().text).c_str(), quoted_name(reply.bytes).c_str());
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
