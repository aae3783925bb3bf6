#include "statemachine/storage/state_auditor.h"

#include <algorithm>
#include <utility>

#include "dataplane/counter_names.h"
#include "statemachine/state_hash.h"

namespace annulus::statemachine {

using consensus::Instance;

namespace {

/// Without a boundary for so many pauses, the state is sampled wherever it is. That is how replicas
/// at rest compare their last writes.
constexpr Nanos kPausesAtRest = 4;
constexpr std::uint32_t kClassesPerStepMax = 16;
/// In instructions, for services that can stop within a key class.
constexpr std::int64_t kStepBudget = 800'000;
/// While commands come, a step is divided into so many. Each stops all workers.
constexpr std::uint32_t kBusyStepParts = 8;
/// Ticks of the clock and keep-alives make fewer instances than this between two steps.
constexpr std::uint64_t kBusyInstancesMin = 16;
/// All replicas take a sample at the same instance, so no race hides it. Under load it may take
/// only half a thousandth of the time, which keeps it out of the latency's 99.9th percentile.
constexpr Nanos kBusySamplePauseFactor = 2'000;
constexpr Nanos kBusySamplePauseMax = 500 * kMillisecond;

}  // namespace

StateAuditor::StateAuditor(Nanos period, EngineState& engine, const std::vector<Service*>& services,
                           consensus::StateExchange& exchange)
    : period_(period), engine_(engine), services_(services), exchange_(exchange) {
  sample_.pause = verify_.pause = period;
}

void StateAuditor::on_turn(Nanos now) {
  if (measured_ == nullptr) return;
  Job& job = *std::exchange(measured_, nullptr);
  Nanos duration = now - job.begun_at;
  // Consecutive samples do the same work, so a single long one means that the thread was stalled.
  // Verification steps differ, and a long one must be paid for.
  if (&job == &sample_) duration = std::min(std::exchange(sample_duration_, duration), duration);
  const Nanos least = &job == &sample_ ? least_sample_pause(duration) : period_ / step_parts_;
  job.pause = std::clamp(kPauseFactor * duration, least, kPauseMax);
  job.due_at = now + job.pause * (&job == &sample_ ? kPausesAtRest : 1);
  if (&job == &sample_) return;
  const std::uint32_t classes = job.pause == least ? classes_per_step_ * 2 : classes_per_step_ / 2;
  classes_per_step_ = std::clamp(classes, 1U, kClassesPerStepMax);
}

Nanos StateAuditor::least_sample_pause(Nanos duration) const {
  if (step_parts_ == 1) return period_;
  return std::max(period_, std::min(kBusySamplePauseFactor * duration, kBusySamplePauseMax));
}

/// A boundary that comes too soon after the last sample is skipped.
bool StateAuditor::stops_at_boundary(Instance through, Nanos now) {
  if (now - sample_.begun_at >= sample_.pause) return true;
  if (now - std::exchange(boundary_passed_at_, now) < sample_.pause) spacing_ *= 2;
  move_boundary(through);
  return false;
}

void StateAuditor::move_boundary(Instance through) {
  boundary_ = Instance{(raw(through) / spacing_ + 1) * spacing_};
}

void StateAuditor::step(Instance executed, Instance through, Nanos now) {
  if (through >= boundary_ && now - sample_.begun_at >= sample_.pause) {
    boundary_passed_at_ = now;
    sample(executed, through, now);
  } else if (now >= sample_.due_at) {
    spacing_ = std::max<std::uint64_t>(spacing_ / 4, 1);
    sample(executed, through, now);
  } else {
    verify_.begun_at = now;
    measured_ = &verify_;
    const bool is_busy = executed >= std::exchange(verified_at_, executed) + kBusyInstancesMin;
    step_parts_ = is_busy ? kBusyStepParts : 1;
    budget_ = kStepBudget / step_parts_;
    maintained_.clear();
    for (std::uint32_t i = 0; i < classes_per_step_ && budget_ > 0 && verify_next(); ++i) {
    }
  }
}

void StateAuditor::sample(Instance executed, Instance through, Nanos now) {
  move_boundary(through);
  sample_.begun_at = now;
  measured_ = &sample_;
  std::uint64_t hash = engine_.hash(false);
  for (const Service* service : services_) {
    if (service == nullptr) continue;
    maintained_.resize(service->key_classes());
    service->hashes(maintained_);
    hash = fold_hashes(hash, maintained_);
  }
  counters_[AuditCounter::kSamples].add();
  // If the ring is full, a later sample shows the same difference.
  exchange_.samples().push({executed, through, engine_.held.partitions, hash});
}

/// Returns how many key classes it has verified, from key_class_ on.
std::uint32_t StateAuditor::verify(Service& source) {
  const std::uint32_t classes = source.key_classes();
  if (key_class_ >= classes) return 0;
  const Service::HashStep done = source.recompute_hash_step(key_class_, budget_);
  if (!done.is_finished) return 0;
  if (maintained_.empty()) {  // One step never covers two services.
    maintained_.resize(classes);
    source.hashes(maintained_);
  }
  if (done.hash) {
    if (*done.hash != maintained_[key_class_]) report_corrupt();
    return 1;
  }
  recomputed_.resize(classes);
  source.recompute_hashes(recomputed_);
  if (recomputed_ != maintained_) report_corrupt();
  return classes;
}

/// Returns false at the end of a service, whose hashes may have been recomputed all at once.
bool StateAuditor::verify_next() {
  Service* const service = service_ == kSystemService ? nullptr : services_[service_];
  std::uint32_t classes = 0;
  std::uint32_t verified = 0;
  if (service_ == kSystemService) {
    // Only the pieces of long commands have a maintained hash. Samples hash the rest afresh.
    classes = verified = 1;
    if (!engine_.sessions.long_commands().empty() && engine_.hash(true) != engine_.hash(false)) {
      report_corrupt();
    }
  } else if (service != nullptr) {
    classes = service->key_classes();
    verified = verify(*service);
  }
  counters_[AuditCounter::kClassesVerified].add(verified);
  key_class_ += verified;
  if (key_class_ < classes) return true;
  key_class_ = 0;
  do {
    ++service_;
  } while (service_ < services_.size() && services_[service_] == nullptr);
  if (service_ < services_.size()) return false;
  service_ = kSystemService;
  counters_[AuditCounter::kPasses].add();
  return false;
}

void StateAuditor::report_corrupt() {
  counters_[AuditCounter::kCorrupt].set(1);
  exchange_.set_corrupt();
}

}  // namespace annulus::statemachine

COUNTER_NAMES(statemachine::AuditCounter, "samples", "classes_verified", "passes", "corrupt");
