#include "statemachine/execution/worker/worker.h"

#include <algorithm>
#include <bit>
#include <utility>

#include "statemachine/execution/checkpointing/checkpoint_cutter.h"
#include "statemachine/execution/outputs/output_delivery.h"
#include "statemachine/execution/worker/costly_calls.h"

namespace annulus::statemachine {
namespace {

/// No further batch is begun in a turn after so many commands, because the stages that feed the
/// worker may share its core.
constexpr std::uint32_t kTasksPerTurn = 256;

const ClassFilter kEveryClass = ClassFilter::everything();

[[maybe_unused]] bool may_follow(Worker::State state, Worker::State next) {
  using enum Worker::State;
  // An escape or a cancellation may end any state.
  if (next == kClosed || next == state) return true;
  switch (state) {
    case kClosed:
      return next == kStopped || next == kReading;
    case kStopped:
    case kFailed:
      return next == kReading;
    case kReading:
      return next == kHolding || next == kMeeting || next == kFailed;
    case kHolding:
      return next == kReading || next == kMeeting || next == kFailed;
    case kMeeting:
      return next == kReading || next == kFailed;
  }
  return false;
}

}  // namespace

Worker::Worker(ExecutionContext& context, Executor& executor, std::uint32_t number,
               std::span<UnmergedBytes> unmerged)
    : context_(context),
      executor_(executor),
      number_(number),
      bit_(std::uint64_t{1} << number),
      collector_(executor, number, unmerged),
      speculation_(context, executor, collector_, number) {}

inline void Worker::enter(State next) {
  DCHECK(may_follow(state_, next));
  state_ = next;
}

/// A turn may have only one command, so release builds check nothing here.
inline void Worker::check_invariants() const {
  DCHECK(state_ != State::kReading);
  DCHECK(is_open() == (filter_ != nullptr));
  DCHECK(!is_open() || (position_ < opened_end_ && next_index_ == task_.index_in_batch()));
  DCHECK(state_ != State::kStopped || (speculation_.empty() && collector_.empty()));
  // A worker can roll back only what it has done alone.
  DCHECK(state_ != State::kMeeting ||
         (speculation_.empty() && task_.shared != nullptr && !task_.shared->divided &&
          (task_.shared->owners & bit_) != 0 && task_.shared->owners != bit_));
  // The sequencer must not retire a descriptor that the worker still refers to.
  DCHECK(finished() <= position_ && position_ <= context_.ring.published());
  DCHECK(speculation_.empty() || (finished() <= speculation_.oldest_position() &&
                                  speculation_.newest_position() <= position_));
  DCHECK(collector_.empty() || finished() <= collector_.oldest_position());
  DCHECK(context_.bypass.published() - bypassed_ <= 1);
}

dataplane::PollResult Worker::poll(Nanos now) {
  // These are read first, so that the state of all earlier descriptors is at least as new.
  const std::uint64_t bypassed = context_.bypass.published();
  const std::uint64_t published = context_.ring.published();
  std::uint32_t steps = 0;
  Step last = Step::kProgress;
  tasks_in_turn_ = 0;
  copies_ = {};
  costly_calls = 0;
  while (tasks_in_turn_ < kTasksPerTurn && executor_.is_ready()) {
    const CommandPlace before = place();
    last = step(published, bypassed);
    if (place() != before) context_.guesses.set_reached(number_, place());
    if (last != Step::kProgress) break;
    ++steps;
    ++tasks_in_turn_;
  }
  const bool sent = executor_.send();
  if (steps != 0) {
    std::uint64_t finished = position_;
    if (!collector_.empty()) finished = std::min(finished, collector_.oldest_position());
    if (!speculation_.empty()) finished = std::min(finished, speculation_.oldest_position());
    finished_.publish(finished);
  }
  check_invariants();
  const bool awaits_guess = !speculation_.empty() && state_at(speculation_.oldest_position()) !=
                                                         Descriptor::State::kProposed;
  const bool is_idle = sent && last == Step::kIdle && collector_.empty() && !awaits_guess;
  return {std::max(steps, std::min(tasks_in_turn_, 1U)), is_idle ? kNever : now};
}

Worker::Step Worker::step(std::uint64_t published, std::uint64_t bypassed) {
  if (collector_.collect()) return Step::kProgress;
  if (!speculation_.empty() && settle()) return Step::kProgress;
  if (const CommandPlace escape = context_.guesses.escape(); escape <= place()) [[unlikely]] {
    return stop_at(escape);
  }
  if (bypassed != bypassed_ && position_ >= context_.bypass.decided_below()) return serve_bypass();
  if (position_ == published) return Step::kIdle;
  Descriptor& descriptor = context_.ring.at(position_);
  const Descriptor::State state = state_at(position_);
  if (state == Descriptor::State::kCancelled || (descriptor.exclusive && number_ != 0)) {
    roll_back({position_, 0});
    return close();
  }
  if (!speculation_.has_slot_for(position_)) return Step::kWaiting;
  const bool is_decided = state == Descriptor::State::kDecided;
  if (number_ == 0 && awaits_outputs(context_, descriptor)) {
    return is_decided ? Step::kWaiting : Step::kIdle;
  }
  Certainty certainty = Certainty::kProposed;
  if (is_decided) certainty = speculation_.is_settled() ? Certainty::kFinal : Certainty::kTentative;
  if (descriptor.seals == nullptr) return execute(descriptor, certainty);
  return certainty == Certainty::kFinal ? seal(descriptor) : Step::kWaiting;
}

/// Rolls back or commits one tentative batch if it can. The sequencer cancels all undecided batches
/// before it publishes another one, so the cancelled ones are always the newest.
bool Worker::settle() {
  const std::uint64_t newest = speculation_.newest_position();
  if (state_at(newest) != Descriptor::State::kCancelled) return speculation_.commit_oldest();
  roll_back({newest, 0});
  return true;
}

void Worker::roll_back(CommandPlace first) {
  speculation_.roll_back(first);
  collector_.forget(first);
}

/// The worker is at the escaped command or beyond it. It reads that batch anew when it resumes.
Worker::Step Worker::stop_at(CommandPlace escape) {
  if (place() != escape || is_open()) {
    roll_back(escape);
    close();
    position_ = escape.position();
    next_index_ = escape.index();
    return Step::kProgress;
  }
  if (speculation_.is_settled() && collector_.empty()) {
    enter(State::kStopped);
    context_.guesses.set_stopped(number_, escape);
  }
  return Step::kWaiting;
}

const ClassFilter& Worker::filter_for(const Descriptor& descriptor) {
  if (std::exchange(ownership_version_, descriptor.ownership_version) !=
      descriptor.ownership_version) {
    owned_ = context_.ownership.filter_of(number_);
  }
  return descriptor.exclusive ? kEveryClass : owned_;
}

/// Its place in a proposed batch stays as it is.
Worker::Step Worker::serve_bypass() {
  Descriptor& descriptor = context_.bypass.descriptor();
  if (number_ == 0 && awaits_outputs(context_, descriptor)) return Step::kWaiting;
  const ClassFilter& filter = filter_for(descriptor);
  executor_.select(descriptor);
  DescriptorReader reader(descriptor);
  for (Task task; reader.next(filter, task); ++tasks_in_turn_) {
    if (task.shared != nullptr && !is_alone_in(descriptor, *task.shared)) continue;
    executor_.add(task);
    tasks_in_turn_ += executor_.add_alike(reader, filter);
  }
  executor_.flush();
  ++bypassed_;
  context_.bypass.on_served();
  return Step::kProgress;
}

void Worker::open(Descriptor& descriptor) {
  executor_.select_as_owner(descriptor);
  if (is_open()) return;
  enter(State::kReading);
  filter_ = &filter_for(descriptor);
  reader_ = DescriptorReader(descriptor);
  while (next_index_ != 0 && state_ == State::kReading && reader_.next(*filter_, task_)) {
    if (task_.index_in_batch() >= next_index_) enter(State::kHolding);
  }
  if (position_ < opened_end_) return;
  opened_end_ = position_ + 1;
  // A proposed batch has none.
  if (number_ == 0 && !descriptor.prepared.empty()) executor_.send_prepared_answers();
}

Worker::Step Worker::close() {
  ++position_;
  filter_ = nullptr;
  next_index_ = 0;
  enter(State::kClosed);
  return Step::kProgress;
}

bool Worker::is_alone_in(const Descriptor& descriptor, const SharedCommand& command) const {
  return descriptor.exclusive || command.concerns_only(number_);
}

bool Worker::is_involved_in(const SharedCommand& command) const {
  return (command.owners & bit_) != 0 || command.collector == number_;
}

/// An image must have the answers of all commands before its cut, also those that are still being
/// collected.
Worker::Step Worker::seal(Descriptor& descriptor) {
  Cut& cut = *descriptor.seals;
  if ((cut.closes_gaps || !cut.images.empty()) && !collector_.empty()) return Step::kWaiting;
  open(descriptor);
  executor_.settle_answers();
  const UnitTable& units = context_.storage.units;
  for (std::uint32_t unit = 0; unit < units.count(); ++unit) {
    if (filter_->has(units.name(unit))) seal_unit(context_, cut, unit);
  }
  return close();
}

void Worker::execute_beside_images(const Task& task) {
  const ImageCopy& image = context_.storage.images[context_.storage.units.unit_of(task.key_class)];
  executor_.add(task);
  if (image.is_protecting()) executor_.flush();
}

/// Returns false if task_ has to wait.
inline bool Worker::execute_task(Descriptor& descriptor, bool has_images) {
  if (task_.shared == nullptr) [[likely]] {
    // The answer that a duplicate asks for may be one that is still being collected.
    if (task_.verdict == Verdict::kRepeat && collector_.expects(*task_.header)) return false;
    if (has_images) [[unlikely]] {
      execute_beside_images(task_);
      return true;
    }
    executor_.add(task_);
    tasks_in_turn_ += executor_.add_alike(reader_, *filter_);
  } else if (is_alone_in(descriptor, *task_.shared)) {
    executor_.add(task_);
  } else if (is_involved_in(*task_.shared)) {
    executor_.flush();
    return take_part(descriptor, *task_.shared);
  }
  return true;
}

/// Returns false if task_ has to wait.
inline bool Worker::try_task(Descriptor& descriptor, bool has_images, Certainty& certainty) {
  if (has_images && certainty != Certainty::kProposed && copies_.is_spent()) return false;
  if (task_.shared != nullptr && task_.shared->guess != Guess::kNone) {
    return pass_guess(descriptor, *task_.shared, certainty);
  }
  return certainty == Certainty::kFinal ? execute_task(descriptor, has_images)
                                        : speculate(descriptor);
}

Worker::Step Worker::execute(Descriptor& descriptor, Certainty certainty) {
  open(descriptor);
  const bool has_images = context_.storage.images_begun.load(std::memory_order_relaxed) != 0;
  for (; state_ != State::kReading || reader_.next(*filter_, task_); ++tasks_in_turn_) {
    next_index_ = task_.index_in_batch();
    const bool is_turn_over = costly_calls >= kCostlyCallsPerTurn;
    if (is_turn_over || !try_task(descriptor, has_images, certainty)) {
      if (state_ == State::kReading) enter(State::kHolding);
      executor_.flush();
      return certainty == Certainty::kProposed && !is_turn_over ? Step::kIdle : Step::kWaiting;
    }
    enter(State::kReading);
  }
  executor_.flush();
  if (certainty != Certainty::kFinal) speculation_.hold(position_);
  return close();
}

/// Returns false if task_ has to wait until it is not tentative. A command of several workers
/// always has to, so that each worker can roll back its classes by itself.
bool Worker::speculate(Descriptor& descriptor) {
  const SharedCommand* const shared = task_.shared;
  if (shared != nullptr && !is_alone_in(descriptor, *shared)) return !is_involved_in(*shared);
  return (shared == nullptr || !shared->is_credited) && attempt(descriptor);
}

bool Worker::attempt(const Descriptor& descriptor) {
  if (state_ == State::kFailed || speculation_.is_full() || context_.guesses.escape() <= place()) {
    return false;
  }
  if (speculation_.execute(descriptor, task_)) return true;
  enter(State::kFailed);
  return false;
}

/// Does this worker's share of a guessed command. Returns false if it has to wait there.
bool Worker::pass_guess(Descriptor& descriptor, SharedCommand& command, Certainty& certainty) {
  if (command.guess == Guess::kExecuted) return true;
  executor_.flush();
  bool has_passed = true;
  if (command.guess == Guess::kEscape) {
    enter(State::kFailed);
    has_passed = false;
  } else if ((command.owners & bit_) == 0) {
    speculation_.depend_on(place());
    certainty = std::min(certainty, Certainty::kTentative);
  } else if (state_ != State::kMeeting && !collector_.may_add_part()) {
    has_passed = false;
  } else if (command.owners == bit_) {
    has_passed = attempt(descriptor);
    certainty = std::min(certainty, Certainty::kTentative);
  } else {
    has_passed = certainty == Certainty::kFinal && meet(descriptor, command);
  }
  if (state_ == State::kFailed && certainty != Certainty::kProposed) {
    context_.guesses.report_escape(place());
  }
  if (has_passed && command.collector == number_ && command.owners != bit_) {
    collector_.expect(descriptor, command);
  }
  return has_passed;
}

/// Returns false if it has to wait for another worker, and is to be called again.
bool Worker::take_part(Descriptor& descriptor, SharedCommand& command) {
  if ((command.owners & bit_) != 0) {
    if (state_ != State::kMeeting && !collector_.may_add_part()) return false;
    if (command.divided) {
      KeyClasses classes = owned_.classes(command.service);
      classes.last = std::min(classes.last, context_.services[command.service]->key_classes() - 1);
      if (!collector_.execute_part(descriptor, command, classes)) return false;
    } else if (!meet(descriptor, command)) {
      return false;
    }
  }
  if (command.collector == number_) collector_.expect(descriptor, command);
  return true;
}

/// The first of the owners executes the command when all have arrived. The others wait for that.
bool Worker::meet(Descriptor& descriptor, SharedCommand& command) {
  const std::atomic_ref arrived(command.arrived);
  if (state_ != State::kMeeting) {
    enter(State::kMeeting);
    // Pairs with the load below: the executing owner sees what this one did to its classes.
    arrived.fetch_add(1, std::memory_order_release);
    ++tasks_in_turn_;
  }
  if ((command.owners & (bit_ - 1)) != 0) {
    if (!PartCollector::is_complete(command)) return false;
  } else {
    const auto owners = static_cast<std::uint32_t>(std::popcount(command.owners));
    if (arrived.load(std::memory_order_acquire) != owners) return false;
    if (command.guess == Guess::kNone) {
      collector_.add_part(descriptor, command, 0, {}, executor_.caller().execute(command));
    } else {
      if (!attempt(descriptor)) return false;
      CHECK(speculation_.commit_oldest());
    }
    if (owners == context_.options.workers) {
      context_.wait_causes.note({command.service, command.command.body}, 1);
    }
  }
  return true;
}

}  // namespace annulus::statemachine
