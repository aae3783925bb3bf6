#include "statemachine/execution/worker/wait_causes.h"

#include <algorithm>
#include <functional>
#include <utility>

namespace annulus::statemachine {

void WaitCauses::note(const AtomicCommand& cause, std::uint64_t commands) {
  if (!has_several_workers_) return;
  if (current_.text.empty()) current_.text = describe(cause);
  current_.commands += commands;
}

/// A transaction is named after the part that reaches furthest.
std::string WaitCauses::describe(const AtomicCommand& cause) {
  if (cause.body.empty()) return "writes close to the memory limit";
  const auto parts = router_.parts_of(cause);
  CHECK(parts && !parts->empty());
  const AtomicCommand widest = std::ranges::max(*parts, {}, [this](const AtomicCommand& part) {
    const Route route = router_.route(part);
    return std::pair(route.last_class - route.first_class, route.growth);
  });
  const OwnedService* const owned = router_.owned(widest.service);
  std::string text = owned != nullptr ? owned->name_of_command(widest.body) : "";
  if (text.empty()) text.append("a command of service ").append(services_[widest.service]->name());
  return cause.service == kSystemService ? "a transaction with " + text : text;
}

void WaitCauses::end_turn(Nanos now, bool still_waiting, WorkerCounters& counters) {
  const auto nanoseconds = static_cast<std::uint64_t>(std::max<Nanos>(now - turn_began_, 0));
  const std::uint64_t commands = std::exchange(current_.commands, 0);
  counters[WorkerCounter::kAllWaited].add(commands);
  counters[WorkerCounter::kAllWaitedNanos].add(nanoseconds);
  if (const std::unique_lock lock(mutex_, std::try_to_lock); lock.owns_lock()) {
    auto cause = std::ranges::find(causes_, current_.text, &WaitCause::text);
    if (cause == causes_.end()) {
      if (causes_.size() == kCausesMax) {
        causes_.erase(std::ranges::min_element(causes_, {}, &WaitCause::nanoseconds));
      }
      cause = causes_.insert(causes_.end(), current_);
    }
    cause->commands += commands;
    cause->nanoseconds += nanoseconds;
  }
  if (!still_waiting) current_.text.clear();
}

std::vector<WaitCause> WaitCauses::snapshot() const {
  const std::lock_guard lock(mutex_);
  std::vector<WaitCause> causes = causes_;
  std::ranges::sort(causes, std::greater(), &WaitCause::nanoseconds);
  return causes;
}

}  // namespace annulus::statemachine
