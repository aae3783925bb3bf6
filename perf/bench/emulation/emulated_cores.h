// Runs any number of cores on one thread. Each has a clock, which a turn advances by the CPU time
// that it really took, and the earliest core runs next. What a turn gives to a device takes effect
// when the turn ends, and what it puts into a ring when it has got that far. An idle core jumps to
// its next event: a deadline, a device that it polls, or work of another core on its machine.
#pragma once

#include <cstdint>
#include <queue>
#include <utility>
#include <vector>

#include "perf/bench/emulation/core_runner.h"
#include "perf/bench/emulation/delayed_indices.h"
#include "perf/bench/emulation/turn_timer.h"

namespace annulus::bench {

/// The turns of one stage.
struct TurnFigures {
  /// A turn of this length alone takes the latency of a batch well beyond the median.
  static constexpr Nanos kLong = 50 * kMicrosecond;

  Nanos longest = 0;
  std::uint64_t long_turns = 0;
  std::uint64_t page_faults = 0;
};

class EmulatedCores final : public CoreRunner {
 public:
  static constexpr std::uint32_t kCoresOfMachineMax = 64;

  /// A card or a disk. Its events take no time from any core.
  class Device {
   public:
    /// `kind` and `item` are what the device has passed.
    virtual void on_event(std::uint32_t kind, void* item) = 0;

   protected:
    ~Device() = default;
  };
  /// The cores that poll one queue of a device.
  struct Pollers {
    std::uint32_t machine = 0;
    std::uint64_t cores = 0;
  };

  explicit EmulatedCores(TurnTimer& timer) : timer_(timer) {}

  void add_core(std::uint32_t machine, std::vector<dataplane::Stage*> stages) override;
  /// The core of `old` polls `fresh` instead from now on.
  void replace_stage(const dataplane::Stage* old, dataplane::Stage* fresh);
  /// Returns the figures of the stage since the last call. It is counted by its core and its place
  /// among the stages of that.
  TurnFigures take_turn_figures(std::uint32_t core, std::size_t stage) {
    return std::exchange(cores_[core].turns[stage], {});
  }
  void run_for(Nanos duration) override;
  Nanos now() override { return now_; }
  /// A turn in which one stage works counts whole, because the core has to poll the others too.
  Nanos busy_time(std::uint32_t core) const override { return cores_[core].busy; }

  // Devices call these two within a turn.
  /// The event happens when the turn ends.
  void post(Device& device, std::uint32_t kind, void* item) {
    posted_.push_back({.device = &device, .kind = kind, .item = item});
  }
  /// A turn that gets something from a device counts as work, because it may pass that on.
  void on_polled(Pollers& pollers, bool has_input) {
    pollers.machine = running_->machine;
    pollers.cores |= running_->bit;
    has_input_ |= has_input;
  }

  // Devices call these within an event.
  void schedule(Nanos at, Device& device, std::uint32_t kind, void* item) {
    events_.push({at, ++events_scheduled_, &device, kind, item});
  }
  void wake(const Pollers& pollers);
  /// The event has touched memory that a real device has for itself.
  void discard_page_faults() { timer_.take_page_faults(); }

 private:
  struct Core {
    std::vector<dataplane::Stage*> stages;
    std::uint32_t machine = 0;
    std::uint64_t bit = 0;  // among the cores of its machine
    Nanos free_at = 0;      // the end of its last turn
    Nanos event_at = 0;     // It does not include the turn after a pause.
    Nanos pause = 0;
    Nanos worked_at = 0;
    Nanos busy = 0;
    std::vector<TurnFigures> turns = {};  // by stage
  };
  struct Event {
    Nanos at = 0;
    std::uint64_t number = 0;  // Events of the same time keep their order.
    Device* device = nullptr;  // If it is null, `item` is a PublishedIndex that gets `value`.
    std::uint32_t kind = 0;
    void* item = nullptr;
    std::uint64_t value = 0;

    bool operator>(const Event& other) const {
      return at != other.at ? at > other.at : number > other.number;
    }
  };

  static bool is_long_idle(const Core& core);
  void find_earliest();
  void run_turn(std::uint32_t index);
  void count_turn(TurnFigures& figures, std::uint64_t cycles);
  void schedule_publications(const Core& core);
  Nanos duration_of(std::uint64_t cycles) const;
  void wake_after_work(std::uint32_t machine, Nanos at);

  TurnTimer& timer_;
  DelayedIndices indices_{timer_};
  const double cycles_per_nano_ = dataplane::TscClock::cycles_per_nano();
  std::vector<Core> cores_;
  std::vector<Nanos> due_;                            // the next turn of each core
  std::uint32_t earliest_ = 0;                        // the core whose turn is next
  std::vector<std::vector<std::uint32_t>> machines_;  // indices of cores
  std::priority_queue<Event, std::vector<Event>, std::greater<>> events_;
  std::uint64_t events_scheduled_ = 0;
  Nanos now_ = kSecond;
  // These three describe the present turn.
  Core* running_ = nullptr;
  std::vector<Event> posted_;
  bool has_input_ = false;
};

}  // namespace annulus::bench
