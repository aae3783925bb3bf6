#include "statemachine/execution/worker/part_collector.h"

#include <algorithm>
#include <string>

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
  if (!outcome.bytes.empty()) {
    part.bytes.assign(reinterpret_cast<const char*>(outcome.bytes.data()), outcome.bytes.size());
  }
  if (outcome.bytes.size() > kUncountedPartBytes) {
    unmerged_[worker_].bytes.fetch_add(outcome.bytes.size(), std::memory_order_relaxed);
  }
  // Pairs with is_complete().
  std::atomic_ref(command.parts_done).fetch_add(1, std::memory_order_release);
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

void PartCollector::answer(Descriptor& descriptor, const SharedCommand& command) {
  const std::span parts = std::span{descriptor.parts}.subspan(command.first_part, command.parts);
  Outcome outcome{parts[0].status, std::as_bytes(std::span{parts[0].bytes})};
  if (command.divided) {
    answers_.clear();
    for (const Part& part : parts) {
      answers_.push_back({part.classes, part.status, std::as_bytes(std::span{part.bytes})});
    }
    outcome = executor_.caller().merge(command.service, command.command, answers_);
  }
  executor_.answer(command.index, *command.header, command.home, outcome);
  for (Part& part : parts) {
    if (part.bytes.size() <= kUncountedPartBytes) continue;
    unmerged_[part.worker].bytes.fetch_sub(part.bytes.size(), std::memory_order_relaxed);
    std::string().swap(part.bytes);
  }
}

}  // namespace annulus::statemachine
