#include "statemachine/execution/worker/part_collector.h"

#include <algorithm>
#include <bit>
#include <string>
#include <utility>

namespace annulus::statemachine {
namespace {

constexpr std::uint64_t kUnmergedBytesMax = 8U << 20U;
/// Such a short part lies within its std::string, and takes no further memory.
constexpr std::size_t kUncountedPartBytes = 15;

}  // namespace

bool PartCollector::may_add_part() const {
  return unmerged_[worker_].bytes.load(std::memory_order_relaxed) < kUnmergedBytesMax;
}

void PartCollector::add_part(Descriptor& descriptor, SharedCommand& command, std::uint32_t number,
                             const KeyClasses& classes, Outcome outcome) {
  Part& part = descriptor.parts[command.first_part + number];
  part.classes = classes;
  part.status = outcome.status;
  part.worker = worker_;
  part.cost = executor_.caller().meter().take();
  if (!outcome.bytes.empty()) {
    part.bytes.assign(reinterpret_cast<const char*>(outcome.bytes.data()), outcome.bytes.size());
  }
  if (outcome.bytes.size() > kUncountedPartBytes) {
    unmerged_[worker_].bytes.fetch_add(outcome.bytes.size(), std::memory_order_relaxed);
  }
  // Pairs with is_complete().
  std::atomic_ref(command.parts_done).fetch_add(1, std::memory_order_release);
}

/// Only later owners wait for earlier ones, so they fall into a pipeline and never form a cycle.
bool PartCollector::execute_part(Descriptor& descriptor, SharedCommand& command,
                                 const KeyClasses& classes) {
  const std::uint64_t earlier_owners = command.owners & ((std::uint64_t{1} << worker_) - 1);
  const auto number = static_cast<std::uint32_t>(std::popcount(earlier_owners));
  const std::atomic_ref parts_done(command.parts_done);
  const std::atomic_ref last_needed_part(command.last_needed_part);
  // Pairs with add_part(), which follows the store to last_needed_part.
  const bool is_next = parts_done.load(std::memory_order_acquire) >= number;
  if (number > last_needed_part.load(std::memory_order_relaxed)) {
    parts_done.fetch_add(1, std::memory_order_release);
    return true;
  }
  ServiceCaller& caller = executor_.caller();
  const OwnedService& service = caller.owned(command.service);
  const bool reads = is_read(*command.header);
  const bool is_limited = reads && service.has_limited_answer(command.command);
  if (is_limited && !is_next) return false;
  Outcome outcome = caller.execute_part(command.service, command.command, classes, !reads);
  if (is_limited &&
      service.ends_answer(command.command, {classes, outcome.status, outcome.bytes})) {
    last_needed_part.store(number, std::memory_order_relaxed);
    if (number == 0 && command.collector == worker_) {
      executor_.report_cost(command.index, {command.service, command.command.body});
      executor_.answer(command, std::exchange(outcome, {}));
      command.is_answered = true;
    }
  }
  add_part(descriptor, command, number, classes, outcome);
  return true;
}

bool PartCollector::expects(const CommandHeader& write) const {
  return std::ranges::any_of(expected_, [&write](const Expected& expected) {
    const CommandHeader& header = *expected.command->header;
    return !is_read(header) && write_name(header) == write_name(write);
  });
}

bool PartCollector::collect() {
  if (empty() || !is_complete(*expected_.front().command)) return false;
  Descriptor& descriptor = *expected_.front().descriptor;
  executor_.select(descriptor);
  do {
    answer(descriptor, *expected_.front().command);
    expected_.pop_front();
  } while (!empty() && expected_.front().descriptor == &descriptor &&
           is_complete(*expected_.front().command));
  return true;
}

Outcome PartCollector::merge(const SharedCommand& command, std::span<const Part> parts) {
  if (!command.divided) return {parts[0].status, std::as_bytes(std::span{parts[0].bytes})};
  answers_.clear();
  for (std::size_t i = 0; i < parts.size() && i <= command.last_needed_part; ++i) {
    answers_.push_back(
        {parts[i].classes, parts[i].status, std::as_bytes(std::span{parts[i].bytes})});
  }
  return executor_.caller().merge(command.service, command.command, answers_);
}

void PartCollector::answer(Descriptor& descriptor, const SharedCommand& command) {
  const std::span parts = std::span{descriptor.parts}.subspan(command.first_part, command.parts);
  if (!command.is_answered) {
    const Outcome outcome = merge(command, parts);
    for (const Part& part : parts) executor_.caller().meter().add(part.cost);
    executor_.report_cost(command.index, {command.service, command.command.body});
    executor_.answer(command, outcome);
  }
  for (Part& part : parts) {
    if (part.bytes.size() <= kUncountedPartBytes) continue;
    unmerged_[part.worker].bytes.fetch_sub(part.bytes.size(), std::memory_order_relaxed);
    std::string().swap(part.bytes);
  }
}

}  // namespace annulus::statemachine
