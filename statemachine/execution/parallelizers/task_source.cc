#include "statemachine/execution/parallelizers/task_source.h"

#include <algorithm>
#include <tuple>
#include <utility>

#include "statemachine/execution/checkpointing/checkpoint_cutter.h"
#include "statemachine/execution/outputs/output_delivery.h"

namespace annulus::statemachine {

TaskSource::TaskSource(ExecutionContext& context, Executor& first_executor)
    : context_(context),
      executor_(first_executor),
      unfinished_(context.ring.capacity()),
      running_(context.storage.units.count()),
      barriers_(running_.size()) {
  for (std::uint32_t unit = 0; unit < running_.size(); ++unit) update_barrier(unit);
}

bool TaskSource::next(ScheduledTask& scheduled) {
  while (!next_of_same_descriptor(scheduled)) {
    if (next_position_ == context_.ring.end() || !executor_.is_ready()) return false;
    Descriptor& descriptor = context_.ring.at(next_position_);
    if (awaits_outputs(context_, descriptor)) return false;
    ++next_position_;
    open(descriptor);
  }
  return true;
}

/// The sequencer publishes an exclusive descriptor only when all earlier ones are finished.
void TaskSource::open(Descriptor& descriptor) {
  open_ = &descriptor;
  reader_ = DescriptorReader(descriptor);
  unfinished(descriptor.position) = 1;
  executor_.select(descriptor);
  executor_.send_prepared_answers();
  if (descriptor.seals != nullptr) begin_sealing(descriptor);
  if (!descriptor.exclusive) return;
  for (Task task; reader_.next(everything_, task);) executor_.add(task);
  executor_.flush();
}

void TaskSource::begin_sealing(const Descriptor& descriptor) {
  unsealed_.push_back({descriptor.seals, descriptor.position, running_});
  for (std::uint32_t unit = 0; unit < running_.size(); ++unit) {
    if (running_[unit] == 0) {
      seal_unit(context_, *descriptor.seals, unit);
    } else {
      ++unfinished(descriptor.position);
      update_barrier(unit);
    }
  }
}

void TaskSource::update_barrier(std::uint32_t unit) {
  const auto first = std::ranges::find_if(
      unsealed_, [unit](const UnsealedCut& cut) { return cut.awaited[unit] != 0; });
  barriers_[unit].store(first == unsealed_.end() ? kNoCut : first->position,
                        std::memory_order_release);
}

bool TaskSource::may_execute(const ScheduledTask& scheduled) const {
  for (std::uint32_t unit = scheduled.first_unit; unit < scheduled.end_unit; ++unit) {
    if (barriers_[unit].load(std::memory_order_acquire) < scheduled.descriptor->position) {
      return false;
    }
  }
  return true;
}

bool TaskSource::next_of_same_descriptor(ScheduledTask& scheduled) {
  if (open_ == nullptr) return false;
  Task& task = scheduled.task;
  do {
    if (!reader_.next(everything_, task)) {
      finish_one(std::exchange(open_, nullptr)->position);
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
  std::tie(scheduled.first_unit, scheduled.end_unit) =
      context_.storage.units.between(scheduled.first, scheduled.last);
  for (std::uint32_t unit = scheduled.first_unit; unit < scheduled.end_unit; ++unit) {
    ++running_[unit];
  }
  ++unfinished(open_->position);
  return true;
}

void TaskSource::on_executed(const ScheduledTask& scheduled) {
  const std::uint64_t position = scheduled.descriptor->position;
  for (std::uint32_t unit = scheduled.first_unit; unit < scheduled.end_unit; ++unit) {
    --running_[unit];
    for (UnsealedCut& cut : unsealed_) {
      if (cut.position < position || --cut.awaited[unit] != 0) continue;
      seal_unit(context_, *cut.cut, unit);
      update_barrier(unit);
      --unfinished(cut.position);
    }
  }
  finish_one(position);
}

void TaskSource::finish_one(std::uint64_t position) {
  --unfinished(position);
  while (finished_ < next_position_ && unfinished(finished_) == 0) ++finished_;
  while (!unsealed_.empty() && unsealed_.front().position < finished_) unsealed_.pop_front();
}

}  // namespace annulus::statemachine
