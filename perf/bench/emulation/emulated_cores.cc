#include "perf/bench/emulation/emulated_cores.h"

#include <algorithm>
#include <bit>
#include <cmath>

#include "dataplane/core_loop.h"

namespace annulus::bench {
namespace {

/// A stage may pass something on in a turn that it reports as idle. So a core without an event
/// still has turns, after pauses that double between these bounds.
constexpr Nanos kIdlePauseMin = kMicrosecond;
constexpr Nanos kIdlePauseMax = 100 * kMicrosecond;
/// The turns of idle cores evict from the one real cache what the busy ones need. So a core that
/// has had no work for kLongIdle notices the work of others only after kLongIdlePause, and leaves a
/// queue to the other cores that poll it.
constexpr Nanos kLongIdle = 2 * kMillisecond;
constexpr Nanos kLongIdlePause = 50 * kMicrosecond;
/// Within a turn, idle cores look at most this often for what it has published.
constexpr Nanos kWakeEvery = 2 * kMicrosecond;
/// Counting page faults takes a system call. Those of shorter turns count for the next longer one.
constexpr Nanos kFaultedTurnMin = 3 * kMicrosecond / 2;
/// The `kind` of an event without a device that wakes nobody. Any other is the machine to wake.
constexpr std::uint32_t kWakesNobody = UINT32_MAX;

}  // namespace

void EmulatedCores::add_core(std::uint32_t machine, std::vector<dataplane::Stage*> stages) {
  if (machines_.size() <= machine) machines_.resize(machine + 1);
  std::vector<std::uint32_t>& members = machines_[machine];
  CHECK(members.size() < kCoresOfMachineMax);
  cores_.push_back(
      {std::move(stages), machine, std::uint64_t{1} << members.size(), now_, now_, 0, now_});
  cores_.back().turns.resize(cores_.back().stages.size());
  members.push_back(static_cast<std::uint32_t>(due_.size()));
  due_.push_back(now_);
}

void EmulatedCores::replace_stage(const dataplane::Stage* old, dataplane::Stage* fresh) {
  for (Core& core : cores_) std::ranges::replace(core.stages, old, fresh);
}

void EmulatedCores::run_for(Nanos duration) {
  const Nanos until = now_ + duration;
  discard_page_faults();
  find_earliest();
  while (true) {
    const Nanos turn_at = std::min(due_[earliest_], until);
    if (!events_.empty() && events_.top().at <= turn_at) {
      const Event event = events_.top();
      events_.pop();
      CHECK(event.at >= now_);
      now_ = event.at;
      if (event.device != nullptr) {
        event.device->on_event(event.kind, event.item);
        continue;
      }
      DelayedIndices::reveal(*static_cast<dataplane::PublishedIndex*>(event.item), event.value);
      if (event.kind != kWakesNobody) wake_after_work(event.kind, now_);
      continue;
    }
    CHECK(turn_at >= now_);
    now_ = turn_at;
    if (turn_at == until) return;
    run_turn(earliest_);
    find_earliest();
  }
}

/// Two passes are faster than one, because the first has no branch.
void EmulatedCores::find_earliest() {
  Nanos least = kNever;
  for (const Nanos at : due_) least = at < least ? at : least;
  earliest_ = static_cast<std::uint32_t>(std::ranges::find(due_, least) - due_.begin());
}

void EmulatedCores::run_turn(std::uint32_t index) {
  using dataplane::StageCounter;
  Core& core = cores_[index];
  running_ = &core;
  has_input_ = false;
  bool has_worked = false;
  std::uint64_t cycles = 0;
  Nanos deadline = kNever;
  for (std::size_t i = 0; i < core.stages.size(); ++i) {
    dataplane::Stage* const stage = core.stages[i];
    indices_.begin_stage(cycles);
    timer_.start();
    const dataplane::PollResult result = stage->poll(now_, dataplane::LoopOptions{}.budget);
    const std::uint64_t taken = timer_.stop();
    indices_.end_stage();
    count_turn(core.turns[i], taken);
    cycles += taken;
    deadline = std::min(deadline, result.deadline);
    if (result.work == 0) continue;
    has_worked = true;
    stage->stage_counters()[StageCounter::kUsefulTurns].add();
    stage->stage_counters()[StageCounter::kUsefulCycles].add(taken);
  }
  core.free_at = now_ + std::max<Nanos>(duration_of(cycles), 1);
  schedule_publications(core);
  for (const Event& event : posted_) schedule(core.free_at, *event.device, event.kind, event.item);
  posted_.clear();
  core.event_at = std::max(deadline, core.free_at);
  core.pause = std::clamp(2 * core.pause, kIdlePauseMin, kIdlePauseMax);
  due_[index] = std::min(core.event_at, core.free_at + core.pause);
  if (has_worked) {
    core.worked_at = now_;
    core.busy += core.free_at - now_;
  }
  if (has_worked || has_input_) wake_after_work(core.machine, core.free_at);
}

Nanos EmulatedCores::duration_of(std::uint64_t cycles) const {
  return std::llround(static_cast<double>(cycles) / cycles_per_nano_);
}

void EmulatedCores::count_turn(TurnFigures& figures, std::uint64_t cycles) {
  const Nanos duration = duration_of(cycles);
  figures.longest = std::max(figures.longest, duration);
  figures.long_turns += duration >= TurnFigures::kLong ? 1 : 0;
  if (duration >= kFaultedTurnMin) figures.page_faults += timer_.take_page_faults();
}

/// The end of a working turn wakes its machine anyway.
void EmulatedCores::schedule_publications(const Core& core) {
  Nanos wakes_from = now_;
  indices_.end_turn([&](const DelayedIndices::Publication& each) {
    const Nanos at = std::min(now_ + duration_of(each.cycles), core.free_at);
    const bool wakes = at >= wakes_from && at + kWakeEvery < core.free_at;
    if (wakes) wakes_from = at + kWakeEvery;
    events_.push({at, ++events_scheduled_, nullptr, wakes ? core.machine : kWakesNobody, each.index,
                  each.value});
  });
}

/// No core takes its turn after a pause before `at`, because it would see flags too early.
void EmulatedCores::wake_after_work(std::uint32_t machine, Nanos at) {
  for (const std::uint32_t index : machines_[machine]) {
    Core& core = cores_[index];
    if (!is_long_idle(core)) core.pause = 0;
    const Nanos ready_at = core.free_at + (is_long_idle(core) ? kLongIdlePause : 0);
    core.event_at = std::min(core.event_at, std::max(at, ready_at));
    due_[index] = at > now_ ? core.event_at : std::min(due_[index], core.event_at);
    if (due_[index] < due_[earliest_]) earliest_ = index;
  }
}

bool EmulatedCores::is_long_idle(const Core& core) {
  return core.free_at - core.worked_at > kLongIdle;
}

void EmulatedCores::wake(const Pollers& pollers) {
  std::uint64_t active = 0;
  for (std::uint64_t left = pollers.cores; left != 0; left &= left - 1) {
    const Core& core = cores_[machines_[pollers.machine][std::countr_zero(left)]];
    if (!is_long_idle(core)) active |= core.bit;
  }
  for (std::uint64_t left = active != 0 ? active : pollers.cores; left != 0; left &= left - 1) {
    const std::uint32_t index = machines_[pollers.machine][std::countr_zero(left)];
    Core& core = cores_[index];
    core.event_at = std::min(core.event_at, std::max(now_, core.free_at));
    due_[index] = std::min(due_[index], core.event_at);
    if (due_[index] < due_[earliest_]) earliest_ = index;
  }
}

}  // namespace annulus::bench
