#include "statemachine/execution/worker/wait_causes.h"

#include <algorithm>
#include <utility>

namespace annulus::statemachine {

std::string describe_command(Router& router, std::span<Service* const> services,
                             const AtomicCommand& command) {
  const auto parts = router.parts_of(command);
  if (!parts || parts->empty()) return "a malformed command";
  const AtomicCommand widest = std::ranges::max(*parts, {}, [&](const AtomicCommand& part) {
    const Route route = router.route(part);
    return std::pair(route.last_class - route.first_class, route.growth);
  });
  const OwnedService* const owned = router.owned(widest.service);
  std::string text = owned != nullptr ? owned->name_of_command(widest.body) : "";
  if (text.empty()) text.append("a command of service ").append(services[widest.service]->name());
  return command.service == kSystemService ? "a transaction with " + text : text;
}

void WaitCauses::note(const AtomicCommand& cause, std::uint64_t commands) {
  if (!has_several_workers_) return;
  if (current_.text.empty()) {
    current_.text = cause.body.empty() ? "writes close to the memory limit"
                                       : describe_command(router_, services_, cause);
  }
  current_.commands += commands;
}

void WaitCauses::end_turn(Nanos now, bool still_waiting, WorkerCounters& counters) {
  current_.nanoseconds = static_cast<std::uint64_t>(std::max<Nanos>(now - turn_began_, 0));
  counters[WorkerCounter::kAllWaited].add(current_.commands);
  counters[WorkerCounter::kAllWaitedNanos].add(current_.nanoseconds);
  causes_.add(current_);
  current_.commands = 0;
  if (!still_waiting) current_.text.clear();
}

}  // namespace annulus::statemachine
