#include "statemachine/execution/sequencer/state_checks.h"

namespace annulus::statemachine {

using consensus::Instance;

StateChecks::StateChecks(ExecutionContext& context, Sequencer& sequencer,
                         const Publisher& publisher, consensus::StateExchange* exchange,
                         WorkerCounters& counters)
    : context_(context), sequencer_(sequencer), publisher_(publisher), counters_(counters) {
  if (context.options.audit_period == 0) return;
  CHECK(exchange != nullptr);
  auditor_ = std::make_unique<StateAuditor>(context.options.audit_period, context.state,
                                            context.executing, *exchange);
}

/// During a load, the state need not be that of any one instance.
inline bool StateChecks::is_state_incomplete() const { return sequencer_.is_loading(); }

bool StateChecks::is_request_due() const {
  Instance asked{};
  return requests_.pending(asked) && sequencer_.sequenced() >= asked;
}

Nanos StateChecks::deadline() const {
  if (is_state_incomplete()) return kNever;
  if (is_request_due()) return 0;
  return auditor_ != nullptr ? auditor_->deadline() : kNever;
}

bool StateChecks::resume(Nanos now) {
  if (is_state_incomplete()) return true;
  if (is_request_due() && !answer_request()) return false;
  if (auditor_ == nullptr || now < auditor_->deadline()) return true;
  if (sequencer_.drain()) auditor_->step(publisher_.executed(), publisher_.executed(), now);
  return false;
}

bool StateChecks::may_take(Instance instance, Nanos now) {
  if (is_state_incomplete()) return true;
  if (Instance asked{}; requests_.pending(asked) && instance > asked && !answer_request()) {
    return false;
  }
  if (auditor_ == nullptr || !auditor_->due_before(instance, now)) return true;
  if (sequencer_.drain()) auditor_->step(publisher_.executed(), instance - 1, now);
  return false;
}

/// Returns false until the workers are idle.
bool StateChecks::answer_request() {
  if (!sequencer_.drain()) return false;
  StateHashes hashes{.executed = publisher_.executed(),
                     .kept = context_.state.hash(false),
                     .recomputed = context_.state.hash(true),
                     .sessions = context_.state.sessions.count()};
  for (const Service* service : context_.executing) {
    if (service == nullptr) continue;
    class_hashes_.resize(service->key_classes());
    service->hashes(class_hashes_);
    hashes.kept = fold_hashes(hashes.kept, class_hashes_);
    service->recompute_hashes(class_hashes_);
    hashes.recomputed = fold_hashes(hashes.recomputed, class_hashes_);
  }
  if (auditor_ != nullptr && hashes.kept != hashes.recomputed) auditor_->report_corrupt();
  counters_[WorkerCounter::kStateHashes].add();
  requests_.answer(hashes);
  return true;
}

}  // namespace annulus::statemachine
