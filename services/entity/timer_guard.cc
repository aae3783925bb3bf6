#include "services/entity/timer_guard.h"

#include <algorithm>
#include <cstdlib>

#include "dataplane/hash.h"

namespace annulus::statemachine {

std::uint64_t RunningTimer::hash() const {
  const std::array<u64le, 3> parts{dataplane::hash_bytes(std::as_bytes(std::span(entity))), id,
                                   time_ms};
  return dataplane::hash_bytes(std::as_bytes(std::span(parts)));
}

void TimerGuard::add_skipped(std::span<const std::string> skip) {
  for (const std::string& name : skip) {
    if (!name.starts_with(RunningTimer::kSkipMark)) continue;
    skipped_.push_back(std::strtoull(&name[RunningTimer::kSkipMark.size()], nullptr, 16));
  }
}

bool TimerGuard::begin(std::uint32_t worker, const CommandHeader* command, std::string_view entity,
                       std::uint64_t id, std::uint64_t time_ms) {
  CHECK(worker < slots_.size());
  Slot& slot = slots_[worker];
  const std::scoped_lock lock(slot.mutex);
  slot.command = command != nullptr ? write_name(*command) : WriteName{};
  slot.timer.entity = entity;
  slot.timer.id = id;
  slot.timer.time_ms = time_ms;
  of_this_thread_ = &slot.timer;
  return skipped_.empty() || std::ranges::count(skipped_, slot.timer.hash()) == 0;
}

void TimerGuard::end(std::uint32_t worker) {
  const std::scoped_lock lock(slots_[worker].mutex);
  slots_[worker].command.reset();
  of_this_thread_ = nullptr;
}

std::optional<RunningTimer> TimerGuard::running_in(const CommandHeader* command) {
  const WriteName wanted = command != nullptr ? write_name(*command) : WriteName{};
  for (Slot& slot : slots_) {
    const std::scoped_lock lock(slot.mutex);
    if (slot.command == wanted) return slot.timer;
  }
  return std::nullopt;
}

}  // namespace annulus::statemachine
