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
  slot.shown.try_change([&](Shown& shown) {
    CHECK(entity.size() <= shown.entity.size());
    shown.command = command != nullptr ? write_name(*command) : WriteName{};
    shown.id = id;
    shown.time_ms = time_ms;
    shown.entity_bytes = entity.copy(shown.entity.data(), entity.size());
  });
  slot.timer.entity = entity;
  slot.timer.id = id;
  slot.timer.time_ms = time_ms;
  of_this_thread_ = &slot.timer;
  return skipped_.empty() || std::ranges::count(skipped_, slot.timer.hash()) == 0;
}

void TimerGuard::end(std::uint32_t worker) {
  slots_[worker].shown.try_change([](Shown& shown) { shown.command.reset(); });
  of_this_thread_ = nullptr;
}

std::optional<RunningTimer> TimerGuard::running_in(const CommandHeader* command) {
  const WriteName wanted = command != nullptr ? write_name(*command) : WriteName{};
  for (const Slot& slot : slots_) {
    const Shown shown = slot.shown.load();
    if (shown.command != wanted) continue;
    return RunningTimer{std::string(shown.entity.data(), shown.entity_bytes), shown.id,
                        shown.time_ms};
  }
  return std::nullopt;
}

}  // namespace annulus::statemachine
