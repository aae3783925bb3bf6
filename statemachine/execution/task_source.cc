#include "statemachine/execution/task_source.h"

#include <utility>

#include "statemachine/execution/cut_maker.h"

namespace annulus::statemachine {

bool TaskSource::next(ScheduledTask& scheduled) {
  while (!next_of_same_descriptor(scheduled)) {
    if (next_position_ == context_.ring.end() || !executor_.is_ready()) return false;
    open(context_.ring.at(next_position_++));
  }
  return true;
}

/// The sequencer publishes an exclusive descriptor, or a cut, only when all earlier ones are
/// finished.
void TaskSource::open(Descriptor& descriptor) {
  open_ = &descriptor;
  reader_ = DescriptorReader(descriptor);
  unfinished(descriptor.position) = 1;
  executor_.select(descriptor);
  executor_.send_prepared_answers();
  if (descriptor.seals != nullptr) seal_classes(context_, *descriptor.seals, everything_);
  if (!descriptor.exclusive) return;
  for (Task task; reader_.next(everything_, task);) executor_.add(task);
  executor_.flush();
}

bool TaskSource::next_of_same_descriptor(ScheduledTask& scheduled) {
  if (open_ == nullptr) return false;
  Task& task = scheduled.task;
  do {
    if (!reader_.next(everything_, task)) {
      on_executed(*std::exchange(open_, nullptr));
      return false;
    }
  } while (task.shared == nullptr && !executor_.is_wanted(task));
  scheduled.descriptor = open_;
  if (task.shared != nullptr) {
    scheduled.first = task.shared->first;
    scheduled.last = task.shared->last;
  } else {
    scheduled.first = scheduled.last = executor_.home_of(task.key_class);
  }
  ++unfinished(open_->position);
  return true;
}

void TaskSource::on_executed(const Descriptor& descriptor, std::uint32_t count) {
  unfinished(descriptor.position) -= count;
  while (finished_ < next_position_ && unfinished(finished_) == 0) ++finished_;
}

}  // namespace annulus::statemachine
