// Watches a replica's state for silent damage (protocol.md T24). It samples the maintained hashes
// for comparison with other replicas (consensus/verification/state_comparison.h), and it recomputes
// them from the stored bytes, a few key classes at a time. The engine calls it between two values.
#pragma once

#include <algorithm>
#include <cstdint>
#include <vector>

#include "consensus/verification/state_exchange.h"
#include "dataplane/counters.h"
#include "statemachine/service.h"
#include "statemachine/storage/engine_state.h"

namespace annulus::statemachine {

enum class AuditCounter : std::uint8_t {
  kSamples,
  kClassesVerified,
  kPasses,   // over all key classes of all services
  kCorrupt,  // 1: a recomputed hash differed from the maintained one, and the replica has stopped
  kCount,
};

/// The period that replicas run with.
constexpr Nanos kAuditPeriod = 100 * kMillisecond;

class StateAuditor {
 public:
  /// Verification pauses for this many times as long as its last step took, and sampling for this
  /// many times the shorter of its last two steps. Hashing a service may mean serializing all of
  /// it, and must not take more than a small share of the worker.
  static constexpr Nanos kPauseFactor = 200;
  static constexpr Nanos kPauseMax = 300 * kSecond;

  /// `period` is the least time between two steps of each job, but a busy replica verifies in more
  /// and shorter steps. The other arguments outlive it.
  StateAuditor(Nanos period, EngineState& engine, const std::vector<Service*>& services,
               consensus::StateExchange& exchange);

  /// Call this at the start of every turn: it measures the last step by the time that has passed.
  void on_turn(Nanos now);
  /// Whether step() is wanted before the value of `instance` is executed.
  bool due_before(consensus::Instance instance, Nanos now) {
    return instance > boundary_ && stops_at_boundary(instance - 1, now);
  }
  /// When step() is wanted even if no value comes. After a step the next turn is due at once.
  Nanos deadline() const {
    return measured_ != nullptr ? 0 : std::min(sample_.due_at, verify_.due_at);
  }
  /// Does one piece of work. The state is whole, no worker is executing, and the state is the same
  /// as of every instance from `executed` through `through`. The turn must end afterwards.
  void step(consensus::Instance executed, consensus::Instance through, Nanos now);
  /// Tells the network stage that a recomputed hash differs from the maintained one.
  void report_corrupt();

  dataplane::Counters<AuditCounter>& counters() { return counters_; }

 private:
  struct Job {
    Nanos begun_at = 0;
    Nanos pause = 0;
    Nanos due_at = 0;
  };

  Nanos least_sample_pause(Nanos duration) const;
  bool stops_at_boundary(consensus::Instance through, Nanos now);
  void move_boundary(consensus::Instance through);
  void sample(consensus::Instance executed, consensus::Instance through, Nanos now);
  bool verify_next();
  std::uint32_t verify(Service& source);

  const Nanos period_;
  EngineState& engine_;
  const std::vector<Service*>& services_;
  consensus::StateExchange& exchange_;
  std::vector<ContentHash> maintained_;
  std::vector<ContentHash> recomputed_;
  Job sample_;
  Job verify_;
  Job* measured_ = nullptr;    // whose step ended the last turn
  Nanos sample_duration_ = 0;  // of the last sample
  // Samples are taken at multiples of the spacing, a power of two that follows the load. Replicas
  // with different spacings therefore still meet at the multiples of the larger one.
  std::uint64_t spacing_ = 1;
  consensus::Instance boundary_{};
  Nanos boundary_passed_at_ = 0;
  // The service and key class to be verified next.
  std::uint32_t service_ = 0;
  std::uint32_t key_class_ = 0;
  std::uint32_t classes_per_step_ = 1;  // grows while steps are short
  std::uint32_t step_parts_ = 1;
  consensus::Instance verified_at_{};  // by the last step
  std::int64_t budget_ = 0;            // of the current step
  dataplane::Counters<AuditCounter> counters_;
};

}  // namespace annulus::statemachine
