#include "statemachine/execution/worker/service_caller.h"

#include <algorithm>
#include <bit>
#include <cstring>
#include <optional>
#include <utility>

#include "statemachine/batch/over_budget.h"
#include "statemachine/batch/stream_reads.h"
#include "statemachine/border_refusal.h"
#include "statemachine/conditional_group.h"
#include "statemachine/execution/combination_observer.h"
#include "statemachine/execution/memory_limit.h"

namespace annulus::statemachine {
namespace {

/// Replies below this size leave their memory as it is.
constexpr std::size_t kReplyBytesWorthRenewing = 1U << 20U;
constexpr Outcome kOverBudget{CommandStatus::kTooLarge, kOverBudgetMark};

/// Every group that a dependent transaction touches refuses it, unless one holds all of its keys.
bool crosses_border(const ExecutionContext& context, const AtomicHead& head,
                    std::span<const AtomicCommand> parts) {
  if (!context.has_other_groups()) return false;
  const PartitionNeeds needs = context.layout.needs(head, parts);
  return needs.are_dependent && !contains(context.held_partitions(), needs.partitions);
}

/// Groups of replicas see different replies, and would not agree on taking back a transaction that
/// spans them. Until a cluster can grow, only a transaction of one key class counts as within one
/// group. From level 8 on, it may also read in other groups, which have nothing to take back.
bool is_in_one_group(const ExecutionContext& context, Router& router,
                     std::span<const AtomicCommand> parts, Rules rules) {
  if (context.options.partitions == 1 || rules.can_grow()) {
    if (!context.has_other_groups()) return true;
    const auto is_held = [&](std::span<const AtomicCommand> some) {
      return contains(context.held_partitions(), context.layout.needs({}, some).partitions);
    };
    const auto is_held_or_read = [&](const AtomicCommand& part) {
      return is_held({&part, 1}) || router.only_reads(part);
    };
    return is_held(parts) ||
           (rules.undoes_failed_groups() && std::ranges::all_of(parts, is_held_or_read));
  }
  std::optional<ClassId> common;
  return std::ranges::all_of(parts, [&](const AtomicCommand& part) {
    const OwnedService* const owned = context.services[part.service]->owned();
    const KeyClasses needed = owned != nullptr ? owned->needs({nullptr, part.body}) : KeyClasses{};
    const ClassId id = class_id(part.service, needed.first);
    return needed.first == needed.last && std::exchange(common, id).value_or(id) == id;
  });
}

/// Whether this group of replicas executes all parts by itself, and one of them may turn out to
/// need a key of another group. Only then can it take them all back without telling the others.
bool may_meet_border(const ExecutionContext& context, Router& router,
                     std::span<const AtomicCommand> parts) {
  if (!context.has_other_groups()) return false;
  bool may_reach_beyond = false;
  for (const AtomicCommand& part : parts) {
    const OwnedService* const owned = context.executing[part.service]->owned();
    const KeyClasses held = context.ownership.held(part.service);
    if (owned == nullptr || !held.has(owned->needs({nullptr, part.body}))) return false;
    const Route route = router.route(part);
    may_reach_beyond |= !held.has({route.first_class, route.last_class});
  }
  return may_reach_beyond;
}

bool writes_only_elsewhere(const ExecutionContext& context, Router& router,
                           std::span<const AtomicCommand> parts) {
  const auto writes_here = [&](const AtomicCommand& part) {
    return !router.only_reads(part) &&
           intersects(context.held_partitions(), context.layout.needs({}, {&part, 1}).partitions);
  };
  return context.has_other_groups() && std::ranges::none_of(parts, writes_here);
}

/// No other worker may be executing. A service without a MemoryLimit has the room for a credited
/// write below its limit.
void execute_credited(Service& service, std::uint32_t worker, std::span<const Command> commands,
                      Replies& replies) {
  MemoryLimit* const limit = service.memory_limit();
  if (limit == nullptr || service.owned() == nullptr) return service.execute(commands, replies);
  const std::uint64_t used = limit->used_bytes();
  service.owned()->execute_owned(worker, commands, replies);
  limit->reclaim(std::max(limit->used_bytes(), used) - used);
}

}  // namespace

inline std::optional<Outcome> OpenGroup::find_failure(const Outcome& last, bool is_complete) const {
  const PartCost& cost = budget.last_part();
  const bool is_undoable = course == Course::kUndoable || is_tentative;
  if (is_undoable && ends_at_border && is_border_refusal(last.status, last.bytes.size())) {
    return last;
  }
  if (needs_every_part && (is_undoable || course == Course::kLastTry)) {
    if (last.status == CommandStatus::kNoSpace || cost.lacks_memory) {
      return Outcome{CommandStatus::kNoSpace, {}};
    }
    if (!cost.limit_error.empty()) {
      return Outcome{CommandStatus::kTooLarge, std::as_bytes(std::span{cost.limit_error})};
    }
  }
  if (is_complete || !is_undoable || !(needs_whole_reply || is_tentative)) return std::nullopt;
  return Outcome{CommandStatus::kTooLarge, {}};
}

ServiceCaller::ServiceCaller(ExecutionContext& context, std::uint32_t worker,
                             consensus::ReplyRings& rings, WorkerCounters& counters)
    : context_(context),
      worker_(worker),
      counters_(counters),
      router_(context.make_router()),
      tails_(context, worker),
      hints_(rings.hints(), worker),
      memory_(kCommandsMax, context.options.reply_bytes_max, context.options.long_reply_bytes_max),
      scratch_(memory_.take()),
      replies_({scratch_.mutable_data(), scratch_.size()}, entries_,
               context.options.reply_bytes_max, sizeof(ReplyEntry)),
      meter_(context.options.stopwatch.get(), context.options.read_thread_usage,
             rings.timeline(worker), context.services.size()),
      group_reply_(context.options.long_reply_bytes_max) {
  for (std::size_t id = 0; id < context.services.size(); ++id) {
    if (context.services[id] == nullptr || context.services[id]->owned() == nullptr) continue;
    if (context.services[id]->memory_limit() == nullptr) {
      without_limit_.push_back(static_cast<std::uint8_t>(id));
    }
    if (auto* const observer = context.services[id]->owned()->combination_observer()) {
      combinations_.emplace_back(static_cast<std::uint8_t>(id), observer);
    }
  }
}

std::uint64_t ServiceCaller::memory_bytes(const EngineOptions& options) {
  return ReplyMemory::bytes(kCommandsMax, options.reply_bytes_max, options.long_reply_bytes_max) +
         options.long_reply_bytes_max;
}

void ServiceCaller::begin_replies(std::uint8_t service) {
  if (replies_.has_used_long_room()) release_long_replies();
  if (replies_.written().size() > kReplyBytesWorthRenewing) {
    memory_.renew(scratch_, replies_.written().size());
  }
  replies_.clear();
  const consensus::Versions& active = versions();
  const EngineOptions& options = context_.options;
  replies_.allow_long_replies(long_replies_, active.rules().has_large_values()
                                                 ? options.long_reply_bytes_max
                                                 : options.reply_bytes_max);
  long_replies_.expect({});
  replies_.set_versions(active.level(), active.of_service(service));
  replies_.set_origin(replayed_ == nullptr ? raw(instance_) : 0, group_);
  replies_.set_hints(hints_.sink());
  replies_.set_outputs(replayed_ == nullptr ? outputs_.for_service(service) : nullptr);
}

void ServiceCaller::release_long_replies() {
  long_replies_.clear();
  ReplyMemory::shrink(scratch_);
  replies_.clear();
}

void ServiceCaller::release_long_group() {
  group_reply_.give_back(dataplane::Mapping::kGrain, group_reply_.size());
  has_long_group_ = false;
}

Outcome ServiceCaller::only_reply() const {
  CHECK(replies_.count() == 1);
  return {entries_[0].status, replies_.bytes(entries_[0])};
}

const Replies& ServiceCaller::execute(std::uint8_t service, std::span<const Command> commands) {
  begin_replies(service);
  long_replies_.expect(commands);
  Service& callee = *context_.executing[service];
  begin_call(callee, commands);
  if (OwnedService* const owned = is_alone(service) ? nullptr : callee.owned()) {
    owned->execute_owned(worker_, commands, replies_);
  } else if (is_credited_) [[unlikely]] {
    execute_credited(callee, worker_, commands, replies_);
  } else {
    callee.execute(commands, replies_);
  }
  end_call(service, commands.size());
  CHECK(replies_.count() == commands.size());
  counters_[WorkerCounter::kRuns].add();
  counters_[WorkerCounter::kExecuted].add(commands.size());
  return replies_;
}

Outcome ServiceCaller::execute(std::uint8_t service, const Command& command, bool read_only) {
  if (service == kSystemService) return *execute_group(command, read_only, nullptr);
  execute(service, {&command, 1});
  if (!read_only && tails_.is_recording()) {
    tails_.add_changes(service, command, entries_[0].status, nullptr);
  }
  return only_reply();
}

std::optional<Outcome> ServiceCaller::attempt(std::uint8_t service, const Command& command,
                                              bool read_only, const Attempt& held) {
  if (service == kSystemService) return execute_group(command, read_only, &held);
  if (!attempt_one(service, command, !read_only, held)) return std::nullopt;
  return only_reply();
}

bool ServiceCaller::attempt_one(std::uint8_t service, const Command& command, bool writes,
                                const Attempt& held) {
  OwnedService* const owned = context_.executing[service]->owned();
  if (writes && (owned == nullptr || !held.inverses.add(*owned, worker_, command))) return false;
  if (held.guessed_owners == 0 || owned == nullptr) {
    execute(service, {&command, 1});
  } else if (!execute_guessed(service, command, held.guessed_owners)) {
    return false;
  }
  if (!writes || !tails_.is_recording()) return true;
  // What a refused write has changed can be recorded only right after it.
  const CommandStatus status = entries_[0].status;
  if (status == CommandStatus::kNoSpace) return false;
  if (held.changes != nullptr) tails_.hold_changes(service, command, status, *held.changes);
  return true;
}

bool ServiceCaller::execute_guessed(std::uint8_t service, const Command& command,
                                    std::uint64_t owners) {
  guessed_classes_.clear();
  for (; owners != 0; owners &= owners - 1) {
    KeyClasses classes = context_.ownership.classes_of(service, std::countr_zero(owners));
    // The receiving class is not up to date, so a command that reaches for it has to escape.
    if (worker_ == 0 && context_.ring.retired() < outputs_.outputs_end() &&
        context_.services[service]->owned()->output_receiver() != nullptr) {
      classes.first = std::max(classes.first, context_.ownership.held(service).first + 1);
    }
    if (classes.first <= classes.last) guessed_classes_.push_back(classes);
  }
  begin_replies(service);
  long_replies_.expect({&command, 1});
  Service& callee = *context_.executing[service];
  begin_call(callee, {&command, 1});
  const bool has_stayed =
      callee.owned()->execute_guessed(worker_, command, guessed_classes_, replies_);
  end_call(service, 1);
  CHECK(!has_stayed || replies_.count() == 1);
  counters_[WorkerCounter::kRuns].add();
  counters_[WorkerCounter::kExecuted].add();
  return has_stayed;
}

Outcome ServiceCaller::execute_part(std::uint8_t service, const Command& command,
                                    const KeyClasses& classes, bool records) {
  begin_replies(service);
  Service& callee = *context_.executing[service];
  begin_call(callee, {&command, 1});
  callee.owned()->execute_part(worker_, command, classes, replies_);
  end_call(service, 1);
  counters_[WorkerCounter::kRuns].add();
  counters_[WorkerCounter::kExecuted].add();
  if (records && tails_.is_recording()) {
    tails_.add_changes(service, command, entries_[0].status, &classes);
  }
  return only_reply();
}

Outcome ServiceCaller::merge(std::uint8_t service, const Command& command,
                             std::span<const PartAnswer> parts) {
  if (std::ranges::count(parts, kClockBehind, &PartAnswer::status) != 0) return {kClockBehind, {}};
  begin_replies(service);
  Service& callee = *context_.executing[service];
  begin_call(callee, {&command, 1});
  callee.owned()->merge(command, parts, replies_);
  end_call(service, 0);
  return only_reply();
}

dataplane::Slice ServiceCaller::take_replies() {
  if (!memory_.may_stay()) return {};
  const auto bytes = static_cast<std::uint32_t>(replies_.written().size());
  dataplane::Slice taken = scratch_.part(0, bytes);
  memory_.renew(scratch_, bytes);
  replies_ = Replies({scratch_.mutable_data(), scratch_.size()}, entries_,
                     context_.options.reply_bytes_max, sizeof(ReplyEntry));
  return taken;
}

/// One replica may execute a group tentatively and another one after its decision, so both take
/// this path. Only a tentative group, which has `held`, can end without an outcome. It does so
/// where a decided group would be refused as a whole, exceed its budget or lose a reply.
std::optional<Outcome> ServiceCaller::execute_group(const Command& group, bool read_only,
                                                    const Attempt* held) {
  trace_.begin_group();
  group_ = group.header;
  std::optional<Outcome> outcome;
  const auto parts = router_.parts_of({kSystemService, group.body});
  const auto only_reads = [this](const AtomicCommand& part) { return router_.only_reads(part); };
  if (parts && (!read_only || std::ranges::all_of(*parts, only_reads))) {
    const auto& head = *reinterpret_cast<const AtomicHead*>(group.body.data());
    if (crosses_border(context_, head, *parts) && versions().rules().can_grow()) {
      if (held == nullptr) outcome = Outcome{CommandStatus::kOtherPartition, {}};
    } else if (!all_or_nothing(head) || read_only || has_room_for(*parts)) {
      outcome = execute_parts(*parts, head, read_only, held);
      undo_.release();
      for (const auto& [observed, observer] : combinations_) {
        observer->on_atomic_group(is_alone(observed) ? 0 : worker_, head, *parts);
      }
    } else if (held == nullptr) {
      outcome = Outcome{CommandStatus::kNoSpace, {}};
    }
    counters_[WorkerCounter::kAtomicGroups].add(outcome ? 1 : 0);
  } else if (held == nullptr) {
    counters_[WorkerCounter::kMalformedCommands].add();
    outcome = Outcome{CommandStatus::kMalformed, {}};
  }
  group_ = nullptr;
  trace_.end_group();
  return outcome;
}

inline OpenGroup ServiceCaller::open_group(std::span<const AtomicCommand> parts,
                                           const AtomicHead& head, bool read_only,
                                           const Attempt* held) {
  const Rules rules = versions().rules();
  OpenGroup group{.parts = parts,
                  .is_tentative = held != nullptr,
                  .budget = GroupBudget(rules.bounds_atomic_groups())};
  if (const OutputBuffer* const outputs = outputs_.buffer()) group.outputs_before = outputs->mark();
  if (!all_or_nothing(head) || read_only) return group;
  group.needs_every_part = rules.undoes_failed_groups();
  group.needs_whole_reply = held == nullptr && rules.undoes_oversized_transactions() &&
                            is_in_one_group(context_, router_, parts, rules);
  group.ends_at_border = rules.rolls_back_at_borders() && may_meet_border(context_, router_, parts);
  if (group.needs_whole_reply || (held == nullptr && group.ends_at_border)) {
    group.course = OpenGroup::Course::kUndoable;
  } else if (is_credited_) {
    group.course = OpenGroup::Course::kFinishes;  // The other groups of replicas execute it too.
  }
  return group;
}

std::optional<Outcome> ServiceCaller::execute_parts(std::span<const AtomicCommand> parts,
                                                    const AtomicHead& head, bool read_only,
                                                    const Attempt* held) {
  using enum OpenGroup::Course;
  const CommandHeader* const reader = reader_time(group_) != 0 ? group_ : nullptr;
  // Effects are read from the state, so they are recorded before the next part changes it.
  const bool records = !read_only && tails_.is_recording();
  OpenGroup group = open_group(parts, head, read_only, held);
  std::span<const AtomicCommand>& rest = group.rest;
  GroupBudget& budget = group.budget;
  const auto take_back = [&](const Outcome& outcome) {
    undo_.take_back(parts.first(parts.size() - rest.size()));
    if (OutputBuffer* const outputs = outputs_.buffer()) outputs->rewind(group.outputs_before);
    return outcome;
  };
  for (bool is_condition = conditional(head); !rest.empty(); is_condition = false) {
    if (budget.is_exceeded()) [[unlikely]] {
      if (group.course != kFinishes) break;
      if (router_.only_reads(rest[0])) {
        skip_parts(group, 1);
        continue;
      }
    }
    const std::uint8_t service = rest[0].service;
    const bool tracks_writes = held != nullptr || records || group.course == kUndoable;
    const bool writes = tracks_writes && !read_only && !router_.only_reads(rest[0]);
    if (group.course == kUndoable && writes) {
      if (const auto refusal = prepare_write(group)) return take_back(*refusal);
    } else if (held != nullptr && writes && group.needs_every_part && !undo_.covers(service)) {
      return std::nullopt;  // A decided group may be refused here.
    }
    const bool is_single = is_condition || tracks_writes || budget.is_enforced();
    const std::size_t most = is_single ? 1 : std::min<std::size_t>(kCommandsMax, rest.size());
    std::size_t count = 0;
    for (; count < most && rest[count].service == service; ++count) {
      group_commands_[count] = {reader, rest[count].body};
    }
    if (!budget.measure([&] { return execute_next_parts(service, count, writes, held); })) {
      return std::nullopt;
    }
    if (reader != nullptr &&
        std::ranges::count(replies_.entries(), kClockBehind, &Replies::Entry::status) != 0) {
      return Outcome{kClockBehind, {}};
    }
    if (is_condition && entries_[0].status != CommandStatus::kOk) {
      const bool has_failed = entries_[0].status == CommandStatus::kFailed;
      return Outcome{has_failed ? CommandStatus::kFailed : CommandStatus::kRefused, {}};
    }
    const bool is_complete = append_to_group(rest.size(), group.used, group.drops_long);
    has_long_group_ |= group.used > dataplane::Mapping::kGrain;
    rest = rest.subspan(count);
    const Outcome last{entries_[0].status, replies_.bytes(entries_[0])};
    if (const auto failure = group.find_failure(last, is_complete)) [[unlikely]] {
      return held == nullptr ? std::optional(take_back(*failure)) : std::nullopt;
    }
    if (group.course == kLastTry) [[unlikely]] {
      undo_.release();
      group.course = kFinishes;
    }
  }
  if (budget.is_exceeded()) [[unlikely]] {
    if (held != nullptr) return std::nullopt;
    if (group.course == kUndoable) return take_back(kOverBudget);
    if (read_only) return kOverBudget;
    skip_parts(group, rest.size());
  }
  return Outcome{CommandStatus::kOk, {group_reply_.data(), group.used}};
}

/// Keeps the inverse of the next part, or changes the group's course. Returns an answer if the
/// group has to be taken back instead.
inline std::optional<Outcome> ServiceCaller::prepare_write(OpenGroup& group) {
  using enum OpenGroup::Course;
  const AtomicCommand& write = group.rest[0];
  const std::uint32_t owner = is_alone(write.service) ? 0 : worker_;
  if (undo_.keep(write, owner)) [[likely]] {
    return std::nullopt;
  }
  if (group.needs_every_part && undo_.keep_costly(write, owner, InverseCost::kModerate)) {
    return std::nullopt;
  }
  if (group.budget.has_overwritten_too_much()) return kOverBudget;
  if (!group.needs_every_part) {
    group.course = kEnds;
  } else if (undo_.is_bounded(group.rest) && has_room_for(group.rest)) {
    // A flush destroys the trees that earlier inverses refer to, so it cannot run beside them.
    group.course = router_.owned(write.service) == nullptr ? kLastTry : kFinishes;
  } else {
    if (undo_.is_bounded(group.rest)) undo_.distrust_bounds();
    if (undo_.keep_costly(write, owner, InverseCost::kHigh)) return std::nullopt;
    return Outcome{CommandStatus::kTooLarge, std::as_bytes(std::span{kCannotUndoText})};
  }
  if (group.course != kLastTry) undo_.release();
  return std::nullopt;
}

/// Executes the first `count` of `group_commands_`, of which there is only one if it `writes` or is
/// tentative. Returns false if a tentative one cannot be executed.
inline bool ServiceCaller::execute_next_parts(std::uint8_t service, std::size_t count, bool writes,
                                              const Attempt* held) {
  if (held != nullptr) {
    return held->inverses.bytes() <= GroupUndo::kBytesMax &&
           attempt_one(service, group_commands_[0], writes, *held);
  }
  execute(service, {group_commands_.data(), count});
  if (writes && tails_.is_recording()) {
    tails_.add_changes(service, group_commands_[0], entries_[0].status, nullptr);
  }
  return true;
}

/// Answers the next parts of a group that has exceeded its budget and cannot be taken back. The
/// parts of other groups of replicas are left to those, which may well execute them.
void ServiceCaller::skip_parts(OpenGroup& group, std::size_t count) {
  const std::span<const AtomicCommand> parts = std::exchange(group.rest, group.rest.subspan(count));
  std::uint32_t& used = group.used;
  for (std::size_t i = 0; i < count; ++i) {
    const OwnedService* const owned = context_.executing[parts[i].service]->owned();
    const KeyClasses held = context_.ownership.held(parts[i].service);
    const KeyClasses needed = owned != nullptr ? owned->needs({nullptr, parts[i].body}) : held;
    const bool is_of_others = needed.last < held.first || needed.first > held.last;
    const std::size_t room =
        replies_.reply_bytes_max() - used - (parts.size() - i) * sizeof(ReplyEntry);
    const bool has_mark = !is_of_others && room >= padded(kOverBudgetMark.size());
    append_entry(is_of_others ? Outcome{CommandStatus::kOtherPartition, {}}
                 : has_mark   ? kOverBudget
                              : Outcome{CommandStatus::kTooLarge, {}},
                 used);
  }
  has_long_group_ |= used > dataplane::Mapping::kGrain;
}

inline void ServiceCaller::append_entry(const Outcome& outcome, std::uint32_t& used) {
  const ReplyEntry entry{0, static_cast<std::uint8_t>(outcome.status), 0,
                         static_cast<std::uint32_t>(outcome.bytes.size())};
  std::byte* const place = group_reply_.data() + used;
  std::memcpy(place, &entry, sizeof entry);
  used += std::uint32_t{sizeof entry} + padded(entry.bytes);
  if (entry.bytes == 0) return;
  std::memset(group_reply_.data() + used - 8, 0, 8);
  std::memcpy(place + sizeof entry, outcome.bytes.data(), outcome.bytes.size());
}

/// Unless a service checks its limit, the sequencer has set the memory aside. A group of replicas
/// that only reads for a transaction must not refuse what another one executes.
bool ServiceCaller::has_room_for(std::span<const AtomicCommand> group) {
  if (is_credited_) return true;
  const Rules rules = versions().rules();
  const auto fits_limit = [&](Service* service) {
    const MemoryLimit* const limit = service == nullptr ? nullptr : service->memory_limit();
    return limit == nullptr || limit->has_room_for(group, rules);
  };
  const auto fits_room = [&](std::uint8_t service) {
    const OwnedService* const owned = context_.executing[service]->owned();
    if (owned == nullptr || !is_alone(service)) return true;
    const std::uint64_t growth = router_.growth_of(group, service);
    return growth == 0 || growth <= owned->room();
  };
  const bool fits = mode_ != Mode::kExclusive || std::ranges::all_of(context_.services, fits_limit);
  if (!rules.undoes_failed_groups()) return fits;
  return (fits && std::ranges::all_of(without_limit_, fits_room)) ||
         writes_only_elsewhere(context_, router_, group);
}

/// Appends the last replies to the group's. One that would leave no room for the entries of all
/// `parts_left`, which include these, becomes kReplyDropped. After a long one, all later long ones
/// do, because whether these were kept depends on how the parts were grouped into calls. Returns
/// false if a reply is missing because of its size.
bool ServiceCaller::append_to_group(std::size_t parts_left, std::uint32_t& used, bool& drops_long) {
  bool is_complete = true;
  for (const Replies::Entry& part : replies_.entries()) {
    const std::size_t room = replies_.reply_bytes_max() - used - parts_left-- * sizeof(ReplyEntry);
    const bool is_long = replies_.is_long(part);
    const bool fits = padded(part.bytes) <= room && !(is_long && drops_long);
    drops_long |= is_long && !fits;
    const CommandStatus status = fits ? part.status : CommandStatus::kReplyDropped;
    is_complete &= fits && status != CommandStatus::kTooLarge;
    append_entry({status, fits ? replies_.bytes(part) : std::span<const std::byte>()}, used);
  }
  return is_complete;
}

}  // namespace annulus::statemachine
