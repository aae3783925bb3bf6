#include "statemachine/execution/worker/worker.h"

#include <algorithm>
#include <bit>
#include <utility>

#include "dataplane/defect.h"
#include "statemachine/execution/checkpointing/checkpoint_cutter.h"

namespace annulus::statemachine {
namespace {

/// No further batch is begun in a turn after so many commands, because the stages that feed the
/// worker may share its core.
constexpr std::uint32_t kTasksPerTurn = 256;

const ClassFilter kEveryClass = ClassFilter::everything();

}  // namespace

Worker::Worker(ExecutionContext& context, Executor& executor, std::uint32_t number,
               std::span<UnmergedBytes> unmerged)
    : context_(context),
      executor_(executor),
      number_(number),
      bit_(std::uint64_t{1} << number),
      collector_(executor, number, unmerged),
      speculation_(context, executor, number) {}

dataplane::PollResult Worker::poll(Nanos now) {
  // These are read first, so that the state of all earlier descriptors is at least as new.
  const std::uint64_t bypassed = context_.bypass.published();
  const std::uint64_t published = context_.ring.published();
  std::uint32_t steps = 0;
  Step last = Step::kProgress;
  tasks_in_turn_ = 0;
  copies_ = {};
  while (tasks_in_turn_ < kTasksPerTurn && executor_.is_ready()) {
    last = step(published, bypassed);
    if (last != Step::kProgress) break;
    ++steps;
    ++tasks_in_turn_;
  }
  const bool sent = executor_.send();
  if (steps != 0) {
    std::uint64_t finished = position_;
    if (!collector_.empty()) finished = std::min(finished, collector_.oldest_position());
    if (!speculation_.empty()) finished = std::min(finished, speculation_.oldest_position());
    finished_.store(finished, std::memory_order_release);
  }
  const bool is_idle = sent && last == Step::kIdle && collector_.empty();
  return {std::max(steps, std::min(tasks_in_turn_, 1U)), is_idle ? kNever : now};
}

Worker::Step Worker::step(std::uint64_t published, std::uint64_t bypassed) {
  if (collector_.collect()) return Step::kProgress;
  if (!speculation_.empty() && speculation_.settle()) return Step::kProgress;
  if (bypassed != bypassed_ && position_ >= context_.bypass.decided_below()) return serve_bypass();
  if (position_ == published) return Step::kIdle;
  Descriptor& descriptor = context_.ring.at(position_);
  const Descriptor::State state = descriptor.state.load(std::memory_order_acquire);
  if (state == Descriptor::State::kProposed) return speculate(descriptor);
  // What it holds was decided or cancelled before this descriptor was, and is settled first.
  if (!speculation_.empty()) return Step::kProgress;
  if (state == Descriptor::State::kCancelled || (descriptor.exclusive && number_ != 0)) {
    return close();
  }
  return descriptor.seals != nullptr ? seal(descriptor) : execute(descriptor);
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
  executor_.select(descriptor);
  if (filter_ != nullptr) return;
  filter_ = &filter_for(descriptor);
  reader_ = DescriptorReader(descriptor);
  // A proposed batch has none.
  if (number_ == 0 && !descriptor.prepared.empty()) executor_.send_prepared_answers();
}

Worker::Step Worker::close() {
  ++position_;
  filter_ = nullptr;
  holds_task_ = false;
  return Step::kProgress;
}

inline bool Worker::has_task() {
  return std::exchange(holds_task_, false) || reader_.next(*filter_, task_);
}

bool Worker::is_alone_in(const Descriptor& descriptor, const SharedCommand& command) const {
  return descriptor.exclusive || (command.owners == bit_ && command.collector == number_);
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

Worker::Step Worker::execute(Descriptor& descriptor) {
  open(descriptor);
  const bool has_images = context_.storage.images_begun.load(std::memory_order_relaxed) != 0;
  for (; has_task(); ++tasks_in_turn_) {
    holds_task_ = has_images && copies_.is_spent();
    if (holds_task_) break;
    if (task_.shared == nullptr) [[likely]] {
      // The answer that a duplicate asks for may be one that is still being collected.
      holds_task_ = task_.verdict == Verdict::kRepeat && collector_.expects(*task_.header);
      if (holds_task_) break;
      if (has_images) [[unlikely]] {
        execute_beside_images(task_);
        continue;
      }
      executor_.add(task_);
      tasks_in_turn_ += executor_.add_alike(reader_, *filter_);
    } else if (is_alone_in(descriptor, *task_.shared)) {
      executor_.add(task_);
    } else if (is_involved_in(*task_.shared)) {
      executor_.flush();
      holds_task_ = !take_part(descriptor, *task_.shared);
      if (holds_task_) break;
    }
  }
  executor_.flush();
  return holds_task_ ? Step::kWaiting : close();
}

Worker::Step Worker::speculate(Descriptor& descriptor) {
  open(descriptor);
  for (; has_task(); ++tasks_in_turn_) {
    const SharedCommand* const shared = task_.shared;
    const bool is_alone = shared == nullptr || is_alone_in(descriptor, *shared);
    if (!is_alone && !is_involved_in(*shared)) continue;
    holds_task_ = !is_alone || !speculation_.execute(position_, task_);
    if (holds_task_) return Step::kIdle;
  }
  speculation_.hold(position_);
  return close();
}

/// Returns false if it has to wait for another worker, and is to be called again.
bool Worker::take_part(Descriptor& descriptor, SharedCommand& command) {
  if ((command.owners & bit_) != 0) {
    if (!has_arrived_ && !collector_.may_add_part()) return false;
    if (command.divided) {
      KeyClasses classes = owned_.classes(command.service);
      classes.last = std::min(classes.last, context_.services[command.service]->key_classes() - 1);
      const auto number = static_cast<std::uint32_t>(std::popcount(command.owners & (bit_ - 1)));
      collector_.add_part(descriptor, command, number, classes,
                          executor_.caller().execute_part(command.service, command.command, classes,
                                                          !is_read(*command.header)));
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
  if (!std::exchange(has_arrived_, true)) {
    // Pairs with the load below: the executing owner sees what this one did to its classes.
    arrived.fetch_add(1, std::memory_order_release);
    ++tasks_in_turn_;
  }
  if ((command.owners & (bit_ - 1)) != 0) {
    if (!PartCollector::is_complete(command) && !DEFECT(kMeetingSkipped)) return false;
  } else {
    const auto owners = static_cast<std::uint32_t>(std::popcount(command.owners));
    if (arrived.load(std::memory_order_acquire) != owners) return false;
    const Outcome outcome =
        executor_.caller().execute(command.service, command.command, is_read(*command.header));
    collector_.add_part(descriptor, command, 0, {}, outcome);
  }
  has_arrived_ = false;
  return true;
}

}  // namespace annulus::statemachine
