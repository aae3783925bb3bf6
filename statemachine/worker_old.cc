// The worker's part in executing what is old beside what is new (old_commands.h): values come from
// the acceptors once more, in their turn, or before it because somebody waits. Nobody is answered:
// the answers are kept for those who ask.
#include <algorithm>

#include "statemachine/on_demand_restore.h"
#include "statemachine/worker.h"

namespace annulus::statemachine {

namespace {
/// Values that are to come in their turn. Few, for those that somebody waits for come behind them.
constexpr std::size_t kInTurnMax = 12;
/// Where many wait, more than a log reads at once: or its disk and this core would work in turns.
constexpr std::size_t kInTurnUrgentMax = 48;
constexpr std::uint64_t kManyWait = 16;
constexpr std::size_t kWantedMax = consensus::Relearning::kWantedMax;
}  // namespace

/// Asks for values, and has the commands of one that came executed.
void Worker::go_on_with_old() {
  consensus::Relearning& relearning = rings_.state->relearning();
  if (relearning.lost.load(std::memory_order_acquire)) {  // pairs with the network stage's release
    return restore_->lose_old();
  }
  const bool urgent = restore_->blocks() || restore_->commands_waiting() >= kManyWait;
  const std::size_t in_turn = urgent ? kInTurnUrgentMax : kInTurnMax;
  while (const OldCommands::Value* const next = restore_->ask_old(in_turn, kWantedMax)) {
    const bool early = !restore_->asked_last().in_turn;
    CHECK(relearning.wanted.push({next->instance, next->content_hash, early}));
  }
  const consensus::Delivery* const value = relearning.values.front();
  if (value == nullptr) return;
  std::swap(commands_, old_commands_);  // those of the value in progress stay as they are
  execute_old(*value);
  std::swap(commands_, old_commands_);
  relearning.values.pop();
}

void Worker::execute_old(const consensus::Delivery& value) {
  const OnDemandRestore::OldValue which = restore_->take_old(value.instance);
  dataplane::Slice bytes = value.bytes;
  std::uint32_t count = 0;
  CHECK(parse_commands(bytes, count));  // the order log has it by its hash
  std::uint32_t number = restore_->old().value(which.index).first;
  OldGroup group;
  restore_->enter_old();
  for (const Command& command : std::span(commands_).first(count)) {
    if ((command.header->flags & kReadOnly) != 0) continue;
    const std::uint32_t each = number++;
    if (!restore_->old().awaited(each)) continue;
    if (!which.in_turn && !restore_->may_overtake(each)) {
      execute_old(group);  // it may have been one of these that went before
      if (!restore_->may_overtake(each)) continue;
    }
    execute_old(command, each, value.instance, group);
  }
  execute_old(group);
  restore_->leave_old();
  restore_->old_passed(which);
}

/// Plain ones are gathered for one call of their service.
void Worker::execute_old(const Command& command, std::uint32_t number, consensus::Instance instance,
                         OldGroup& group) {
  const CommandHeader& header = *command.header;
  const bool plain = header.service != kSystemService && !restore_->again(instance) &&
                     !restore_->moves_on(command);
  if (!plain || group.count == kGroupMax || group.service != header.service) execute_old(group);
  restore_->prepare_old(number);
  if (plain) {
    group.service = header.service;
    run_[group.count] = command;
    group.numbers[group.count++] = number;
    return;
  }
  if (header.service != kSystemService && restore_->moves_on(command)) {
    restore_->leave_old();
    restore_->pass_tick(header.service);
    restore_->enter_old();
  } else if (restore_->again(instance)) {
    const std::optional<Parts> parts = parts_of(command);
    for (std::uint32_t i = 0; parts && i < parts->count; ++i) {
      if (reads_only(parts_[i].service, parts_[i].body)) continue;
      const std::optional<KeyClasses> classes = restore_->unseen(parts_[i], instance);
      if (classes) execute_again(parts_[i], *classes);
    }
  } else {
    std::span<const std::byte> reply;
    const CommandStatus status = execute_atomic(command.body, false, reply);
    const AnswerPlace place = sessions_.place_of(header);
    if (place.entry != nullptr) sessions_.record(place, header.session, status, reply);
  }
  restore_->old_executed(number);
}

void Worker::execute_old(OldGroup& group) {
  if (group.count == 0) return;
  replies_.clear();
  service(group.service)->execute({run_.data(), group.count}, replies_);
  CHECK(replies_.count() == group.count);
  counters_[WorkerCounter::kRuns].add();
  counters_[WorkerCounter::kExecuted].add(group.count);
  for (std::uint32_t i = 0; i < group.count; ++i) {
    const Replies::Entry& entry = replies_.entries()[i];
    const CommandHeader& header = *run_[i].header;
    const AnswerPlace place = sessions_.place_of(header);
    if (place.entry != nullptr) {
      sessions_.record(place, header.session, entry.status, replies_.bytes(entry));
    }
    restore_->old_executed(group.numbers[i]);
  }
  group.count = 0;
}

/// The rest is not wanted any more.
void Worker::end_old() {
  consensus::Relearning& relearning = rings_.state->relearning();
  relearning.over.store(true, std::memory_order_release);  // pairs with the network stage's acquire
  while (relearning.values.front() != nullptr) relearning.values.pop();
}

}  // namespace annulus::statemachine
