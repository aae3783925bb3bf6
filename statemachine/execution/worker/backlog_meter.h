// Finds how much work a costly command has had to wait for. That is the cost of the costly commands
// that the replica has executed since the command arrived, so a stall is no backlog. Each worker
// has a meter, and all add to the same totals, because workers also wait for each other.
#pragma once

#include <algorithm>
#include <array>
#include <atomic>
#include <cstdint>

#include "statemachine/batch/cost_report.h"

namespace annulus::statemachine {

/// The cost of all costly commands that a replica has executed. No access pairs with another,
/// because the figures publish nothing.
struct alignas(64) CostlyWork {
  std::atomic<Nanos> total{0};
  std::atomic<Nanos> heavy_excess{0};  // the part by which commands have exceeded kHeavyCommand
};

class BacklogMeter {
 public:
  /// `work` outlives the meter.
  explicit BacklogMeter(CostlyWork& work) : work_(work) {}

  /// Counts so many commands, which have taken `spent` together and have ended `now`. Returns the
  /// backlog of the last one. For a light command, each heavy one counts only as kHeavyCommand, so
  /// that the senders of heavy commands are the first to slow down. For a heavy one, the work
  /// counts as long as it takes with CostMeter::slowdown(), or else a few of them could miss their
  /// deadline.
  Nanos add(Nanos spent, Nanos commands, Nanos waits_since, Nanos now, double slowdown = 1) {
    const Nanos each = spent / commands;
    const bool is_heavy = each >= kHeavyCommand;
    if (is_heavy) {
      work_.heavy_excess.fetch_add(spent - commands * kHeavyCommand, std::memory_order_relaxed);
    }
    const Nanos total = work_.total.fetch_add(spent, std::memory_order_relaxed) + spent;
    if (mark(0).total - mark(1).total >= kMarkedWork) ++last_;
    mark(0) = {now, total, total - work_.heavy_excess.load(std::memory_order_relaxed)};
    const Nanos work = work_since(waits_since, is_heavy ? &Mark::total : &Mark::light_total);
    const auto time_for = [factor = is_heavy ? slowdown : 1](Nanos cost) {
      return static_cast<Nanos>(factor * static_cast<double>(cost));
    };
    return std::max<Nanos>(std::min(time_for(work), now - waits_since) - time_for(each), 0);
  }

 private:
  static constexpr Nanos kMarkedWork = kMillisecond;
  /// They cover more work than the longest backlog that clients aim at.
  static constexpr std::uint32_t kMarks = 512;

  struct Mark {
    Nanos time = 0;
    Nanos total = 0;
    Nanos light_total = 0;
  };

  Mark& mark(std::uint32_t age) { return marks_[(last_ - age) % kMarks]; }
  /// The work between two marks counts as if it had been done just before the later one.
  Nanos work_since(Nanos since, Nanos Mark::*figure) {
    std::uint32_t age = 0;
    while (age + 1 < kMarks && mark(age + 1).time > since) ++age;
    const Mark& first = mark(age);
    const Nanos before = age + 1 < kMarks ? mark(age + 1).*figure : 0;
    return mark(0).*figure - first.*figure + std::min(first.*figure - before, first.time - since);
  }

  CostlyWork& work_;
  std::array<Mark, kMarks> marks_{};
  std::uint32_t last_ = 0;
};

}  // namespace annulus::statemachine
