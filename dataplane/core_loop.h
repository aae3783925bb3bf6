// One core's loop: polls its stages in turn, keeps their cycle counters, rests as the idle policy
// says, and notices when the machine stood still. Threads start in node/assembly/node_cores.cc.
#pragma once

#include <atomic>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "dataplane/clock.h"
#include "dataplane/contention_detector.h"
#include "dataplane/counters.h"
#include "dataplane/result.h"
#include "dataplane/stage.h"
#include "dataplane/stall_watch.h"

namespace annulus::dataplane {

struct SharedActivity;

/// What a core does between turns.
enum class IdlePolicy : std::uint8_t {
  kSpin,  // never leaves: for a core that nothing else wants. Catastrophic on a shared one.
  // Offers the core to others now and then, and whenever idle while others take the offer. As long
  // as others are there that keep it for whole slices, as the kernel lets them after a yield, it
  // does not yield, and rests in the kernel as soon as it is idle.
  kYield,
  // Always rests as soon as it is idle, and never yields: for a core that is known to be wanted by
  // others as well. Where no stage's input can be waited for, as kYield, and rests once idle for a
  // while.
  kSleep,
};
const char* to_string(IdlePolicy policy);
/// "spin", "yield" or "sleep".
Result<IdlePolicy> parse_idle_policy(const std::string& text);

enum class LoopCounter : std::uint8_t {
  kTurns,
  kIdleTurns,  // no stage had work
  kYields,     // times the core was offered to others
  kSleeps,     // times the loop rested in the kernel
  kSleptNanos,
  kStalls,        // turns that began later than the threshold after the last (stalls())
  kStalledNanos,  // their sum
  kWaitedNanos,   // for the CPU, while others had it; a loop that spins does not count it
  kCount,
};

struct LoopOptions {
  IdlePolicy idle = IdlePolicy::kYield;
  /// Items a stage may do in one turn.
  std::uint32_t budget = 32;
  /// A longer gap between turns, less what was slept on purpose, is a stall.
  Nanos stall_threshold = kMillisecond;
  /// No other thread gives its stages work. On a shared CPU, it can then sleep until a descriptor
  /// is readable, without looking into the rings among its stages.
  bool has_all_stages = false;
};

class CoreLoop {
 public:
  /// Stages, clock and registry readers outlive the loop. Stages are polled in the order given.
  CoreLoop(std::vector<Stage*> stages, const LoopOptions& options, Clock& clock);
  CoreLoop(const CoreLoop&) = delete;
  CoreLoop& operator=(const CoreLoop&) = delete;

  /// Runs on the calling thread until stop(). Allocates nothing once running.
  void run();

  /// Any thread. run() returns after the turn it is in, at most 10 ms later.
  void stop() { stopped_.store(true, std::memory_order_relaxed); }

  /// Replaces the stages and undoes stop(), so that run() can be called again. Not during run().
  void set_stages(std::vector<Stage*> stages);

  /// Has the loop sleep, whatever its idle policy, while the cluster that shares `activity` is not
  /// in use: see idle_backoff.h. Not during run().
  void enable_idle_backoff(std::shared_ptr<SharedActivity> activity) {
    activity_ = std::move(activity);
  }

  const std::vector<Stage*>& stages() const { return stages_; }
  const LoopOptions& options() const { return options_; }
  const Counters<LoopCounter>& counters() const { return counters_; }
  /// Length of every stall, in nanoseconds. The machine's doing, or a turn that took too long:
  /// StageCounter::kLongTurns tells which.
  const Histogram& stalls() const { return stalls_; }

 private:
  struct Turn {
    std::uint64_t work = 0;
    Nanos deadline = kNever;
  };
  struct SlowTurn {
    const char* stage = "";
    std::uint64_t cycles = 0;
  };
  Turn turn(Nanos now);
  void note_gap(Nanos now, Nanos gap);
  void offer(Nanos now, const Turn& done);
  void wait_for_input(Nanos now, const Turn& done);
  void yield(Nanos now);
  void sleep(Nanos now, Nanos deadline, Nanos blind_max);

  std::vector<Stage*> stages_;
  LoopOptions options_;
  Clock& clock_;
  const std::uint64_t long_turn_cycles_ =
      static_cast<std::uint64_t>(kLongTurn * TscClock::cycles_per_nano());
  std::shared_ptr<SharedActivity> activity_;  // null unless idle backoff is enabled
  bool woken_ = false;                        // some stage's input ends a rest
  bool is_woken_by_all_input_ = false;
  std::atomic<bool> stopped_{false};  // the loop only stops: nothing is published through it
  ContentionDetector contention_;     // others want the core
  Nanos last_work_ = 0;
  Nanos blind_rest_ = 0;  // longest next rest if some stage's input cannot be waited for
  Nanos last_yield_ = 0;
  bool contended_ = true;           // somebody else ran during the last yield
  std::uint64_t quiet_stages_ = 0;  // by index; see LoopHints
  Nanos quiet_until_ = 0;           // All stages look for input from then on.
  bool stays_awake_ = true;         // as in LoopHints, for the next turn
  Nanos slept_until_ = 0;  // when the rest before this turn was meant to end; 0 without one
  std::optional<StallWatch> stall_watch_;  // of the thread in run()
  SlowTurn slowest_;                       // of the last turn, if a stage took long
  Counters<LoopCounter> counters_;
  Histogram stalls_;
};

}  // namespace annulus::dataplane
