#include "statemachine/execution/sequencer/publisher.h"

#include <algorithm>
#include <utility>

#include "statemachine/execution/loading/waiting_commands.h"
#include "statemachine/execution/outputs/output_delivery.h"
#include "statemachine/execution/speculation/speculation_trial.h"

namespace annulus::statemachine {

using consensus::Instance;

Publisher::Publisher(ExecutionContext& context, const Parallelizer& parallelizer,
                     bool moves_classes, SpeculationTrial& trial, OutputDelivery& outputs,
                     WorkerCounters& counters)
    : context_(context),
      ring_(context.ring),
      parallelizer_(parallelizer),
      moves_classes_(moves_classes && context.options.workers > 1),
      trial_(trial),
      outputs_(outputs),
      counters_(counters) {
  for (std::size_t id = 0; id < context.services.size(); ++id) {
    if (context.services[id] == nullptr || context.services[id]->owned() != nullptr) continue;
    self_limited_services_ |= service_bit(static_cast<std::uint8_t>(id));
  }
}

void Publisher::publish() {
  Descriptor& descriptor = ring_.next();
  if (charge(descriptor)) return hand_over(descriptor, Descriptor::State::kDecided, false);
  is_waiting_ = has_unpublished_ = true;
}

bool Publisher::publish_proposed() {
  Descriptor& descriptor = ring_.next();
  if (!charge(descriptor)) return false;
  hand_over(descriptor, Descriptor::State::kProposed, false);
  return true;
}

/// Whether a write could lack memory although the descriptor's growth is charged. A command that
/// escapes from its guess may take what was set aside for later ones.
bool Publisher::may_exceed_charge(const Descriptor& descriptor) const {
  return has_guesses() || descriptor.guesses.all() != 0 || descriptor.has_partial_writes ||
         (descriptor.growth.services & self_limited_services_) != 0;
}

/// Returns false if the workers may not share the descriptor, at least until they are idle.
bool Publisher::charge(const Descriptor& descriptor) {
  const Growth& growth = descriptor.growth;
  // A named session can be stopped only while the sequencer waits for the descriptor.
  if (!descriptor.named_runs.empty() && may_exceed_charge(descriptor)) return false;
  if (is_loading_) [[unlikely]] {
    return can_defer() && waiting_commands_->charge(growth);
  }
  if (descriptor.guesses.favours_one_worker() || descriptor.has_partial_writes) return false;
  if (budget_.charge(growth)) return true;
  if (!ring_.empty()) return false;
  budget_.refresh(context_.executing);
  return budget_.charge(growth);
}

/// A batch that may not fit even the exact room is executed by one worker, with nothing beside it.
bool Publisher::resume() {
  if (is_loading_ && has_unpublished_ && charge(ring_.next())) {
    is_waiting_ = has_unpublished_ = false;
    hand_over(ring_.next(), Descriptor::State::kDecided, false);
    return true;
  }
  if (!await_idle()) return false;
  is_waiting_ = false;
  if (!std::exchange(has_unpublished_, false)) return true;
  Descriptor& descriptor = ring_.next();
  is_waiting_ = !charge(descriptor);
  if (is_waiting_) make_exclusive(descriptor);
  hand_over(descriptor, Descriptor::State::kDecided, is_waiting_);
  return !is_waiting_;
}

void Publisher::make_exclusive(Descriptor& descriptor) {
  descriptor.exclusive = descriptor.is_uncharged = is_waiting_ = true;
  descriptor.guesses = {};
  for (SharedCommand& command : descriptor.shared) {
    if (command.guess != Guess::kExecuted) command.guess = Guess::kNone;
  }
  budget_.forget();
  times_.discard_period();
  counters_[WorkerCounter::kExclusive].add();
  const auto counted =
      std::ranges::count(descriptor.shared, Guess::kExecuted, &SharedCommand::guess);
  context_.wait_causes.note(descriptor.wait_cause, descriptor.entries.size() - counted);
}

void Publisher::charge_again(std::uint64_t first, bool may_share) {
  budget_.refresh(context_.executing);
  for (std::uint64_t at = first; at != ring_.end() && may_share; ++at) {
    may_share = budget_.charge(ring_.at(at).growth);
  }
  for (std::uint64_t at = first; at != ring_.end() && !may_share; ++at) {
    make_exclusive(ring_.at(at));
  }
}

void Publisher::hand_over(Descriptor& descriptor, Descriptor::State state, bool exclusive) {
  descriptor.cut = context_.open_cut;
  using enum MemoryBudget::CutUrgency;
  if (const auto urgency = budget_.count_for_restart(descriptor); urgency != kNone) {
    StorageLink& link = context_.storage;
    (urgency == kNeeded ? link.needs_cut : link.wants_cut).store(true, std::memory_order_relaxed);
  }
  if (descriptor.growth.has_outputs) descriptor.outputs.resize(context_.options.workers);
  if (is_loading_) [[unlikely]] {
    count(descriptor);
    if (descriptor.ends_value) deferred_through_ = descriptor.recipient.instance;
    return waiting_commands_->take(descriptor);
  }
  descriptor.exclusive = exclusive || context_.options.workers == 1;
  descriptor.ownership_version = context_.ownership.version();
  descriptor.state.store(state, std::memory_order_relaxed);  // publish() releases it
  ring_.publish();
  const std::uint32_t guesses = descriptor.guesses.all();
  if (guesses != 0) guesses_end_ = ring_.end();
  counters_[WorkerCounter::kGuessed].add(guesses - descriptor.guesses.escapes);
  if (descriptor.exclusive) return;
  counters_[WorkerCounter::kSections].add();
  if (!moves_classes_) return;
  counters_[WorkerCounter::kSectionRuns].add(context_.options.workers);
  context_.ownership.sample(descriptor.entries);
  // Every guessed command and every interval is a sample, so these give a reliable picture sooner.
  batches_since_balance_ += 1 + (guesses + context_.ownership.take_intervals()) / 2;
  if (batches_since_balance_ < context_.options.batches_per_balance || has_move_) return;
  batches_since_balance_ = 0;
  has_move_ = context_.ownership.plan_move(times_.end_period(last_turn_at_));
}

void Publisher::count(const Descriptor& descriptor) {
  if (!descriptor.ends_value) return;
  counters_[WorkerCounter::kValues].add();
  counters_[WorkerCounter::kCommands].add(descriptor.commands);
}

void Publisher::begin_loading(WaitingCommands* commands, Instance root) {
  deferred_through_ = root;
  ring_.next().clear();
  is_waiting_ = has_unpublished_ = false;
  is_loading_ = true;
  waiting_commands_ = commands;
  if (commands != nullptr) budget_ = commands->budget();
}

bool Publisher::can_defer() const {
  return waiting_commands_ != nullptr && waiting_commands_->is_ready();
}

void Publisher::end_loading() {
  is_loading_ = false;
  waiting_commands_ = nullptr;
  times_.discard_period();
  budget_.forget();
  set_executed(deferred_through_);
}

std::uint32_t Publisher::retire(Nanos now) {
  last_turn_at_ = now;
  if (ring_.empty()) return 0;
  const auto finished = static_cast<std::uint32_t>(parallelizer_.finished() - ring_.retired());
  for (std::uint32_t i = 0; i < finished; ++i) {
    const Descriptor& descriptor = ring_.at(ring_.retired());
    // The workers have dropped the outputs of a cancelled descriptor.
    if (descriptor.growth.has_outputs) outputs_.deliver_all(descriptor);
    count(descriptor);
    if (descriptor.ends_value) {
      executed_ns_.record(
          static_cast<std::uint64_t>(std::max<Nanos>(now - descriptor.received, 0)));
      trial_.on_executed(descriptor.recipient.instance, descriptor.received);
    }
    if (descriptor.ends_value || descriptor.seals != nullptr) {
      set_executed(descriptor.recipient.instance);
    }
    if (descriptor.ends_query) context_.finished_queries.push_back(descriptor.recipient);
    ring_.retire_oldest();
  }
  return finished;
}

bool Publisher::await_idle() {
  const bool waits = !ring_.empty() || is_loading_;
  if (waits && !is_counted_wait_) counters_[WorkerCounter::kAwaited].add();
  is_counted_wait_ = waits;
  if (!waits) context_.settle_answers();
  return !waits;
}

void Publisher::do_upkeep() {
  if (std::exchange(has_move_, false)) {
    context_.ownership.move();
    counters_[WorkerCounter::kOwnersMoved].add();
  }
  if (context_.state.answers.wants_trim()) context_.state.answers.trim();
}

}  // namespace annulus::statemachine
