#include "node/simulation/run_checker.h"

#include <algorithm>
#include <exception>
#include <thread>
#include <utility>

#include "dataplane/quoting.h"
#include "services/entity/entity_counters.h"

namespace annulus::tools {

using statemachine::Answer;
using statemachine::CommandStatus;

namespace {

constexpr const char* kHiddenState =
    ". If the service is not deterministic, that explains it: look for state that Annulus cannot "
    "undo or "
    "recover, such as a static variable, a member of an EntityService, or one that save() omits";

bool is_same_answer(const Answer& received, const Answer& expected) {
  return received == expected || received.status == CommandStatus::kReplyDropped;
}

}  // namespace

RunChecker::RunChecker(const ServiceMaker& maker, const SimulationOptions& options,
                       const RunHistory& history)
    : maker_(maker), options_(options), history_(history), reference_(maker, options) {
  for (const RecordedCall& call : history.calls()) {
    if (call.is_read && call.answer) script_.push_back(&call);
  }
  script_.insert(script_.end(), history.order().begin(), history.order().end());
  std::ranges::stable_sort(script_, {}, &RecordedCall::earliest);
}

std::string RunChecker::check_replies() {
  for (const RecordedCall& call : history_.calls()) {
    if (call.is_read || call.is_ordered || !call.answer) continue;
    return statemachine::quote_bytes(call.body) + " was never decided, but was answered with " +
           quote_answer(*call.answer);
  }
  std::vector<const RecordedCall*> unmatched;
  for (const RecordedCall* call : script_) {
    if (call->is_read) {
      unmatched.push_back(call);
      continue;
    }
    std::string fault = check_reads(unmatched, call->earliest);
    if (fault.empty()) fault = check_write(*call);
    if (!fault.empty()) return fault;
  }
  return check_reads(unmatched, history_.order().size());
}

/// A read is right if any state between its submission and its answer gives that answer.
std::string RunChecker::check_reads(std::vector<const RecordedCall*>& unmatched,
                                    std::size_t position) {
  for (const RecordedCall* read : std::exchange(unmatched, {})) {
    const Answer expected = reference_.execute(read->body, true);
    if (is_same_answer(*read->answer, expected)) continue;
    if (read->latest <= position) return explain_wrong_reply(*read, expected);
    unmatched.push_back(read);
  }
  return "";
}

std::string RunChecker::check_write(const RecordedCall& write) {
  const Answer expected = reference_.execute(write.body, false);
  if (write.answer && !is_same_answer(*write.answer, expected)) {
    return explain_wrong_reply(write, expected);
  }
  if (!options_.invariant || reference_.writes().empty()) return "";
  std::string fault;
  try {
    fault = options_.invariant(reference_);
  } catch (const std::exception& thrown) {
    fault = std::string("it throws: ") + log_text(thrown.what());
  }
  if (fault.empty()) return "";
  return reference_.describe(write.body, false) + " breaks the invariant of service '" +
         maker_.name + "': " + fault;
}

std::string RunChecker::explain_wrong_reply(const RecordedCall& call,
                                            const Answer& expected) const {
  return "service '" + maker_.name + "' answers " + reference_.describe(call.body, call.is_read) +
         " with " + quote_answer(*call.answer) + " in the cluster, but with " +
         quote_answer(expected) + " in sequential execution" + kHiddenState;
}

std::string RunChecker::explain_stop(const std::string& reason) const {
  return "service '" + maker_.name + "' fails in the cluster: " + reason + kHiddenState;
}

std::string RunChecker::check_final_state(const statemachine::Service& replica) {
  if (recomputed_hash(replica) == reference_.hash()) return "";
  return "service '" + maker_.name +
         "' ends with another state on a replica than in sequential execution" + kHiddenState;
}

std::string RunChecker::check_determinism() const {
  std::vector<std::pair<Answer, std::uint64_t>> outcomes;
  SequentialService first(maker_, options_);
  for (const RecordedCall* call : script_) {
    Answer answer = first.execute(call->body, call->is_read);
    outcomes.emplace_back(std::move(answer), first.hash());
  }
  // time() counts whole seconds, and may lag by a tick of the kernel.
  std::this_thread::sleep_for(std::chrono::milliseconds(1'020));
  SequentialService second(maker_, options_);
  auto outcome = outcomes.begin();
  for (const RecordedCall* call : script_) {
    const auto& [answer, hash] = *outcome++;
    const Answer other = second.execute(call->body, call->is_read);
    if (other == answer && second.hash() == hash) continue;
    const std::string difference = other == answer ? " leaves different states"
                                                   : " is answered with " + quote_answer(answer) +
                                                         " and with " + quote_answer(other);
    return statemachine::explain_nondeterminism(
        maker_.name, second.describe(call->body, call->is_read) + difference);
  }
  return "";
}

std::string RunChecker::check_copies() {
  statemachine::Service& service = reference_.service();
  if (service.owned() != nullptr && service.owned()->class_storage() != nullptr) return "";
  std::vector<std::string> bodies;
  for (const RecordedCall* call : script_) bodies.push_back(call->body);
  const ServiceFactory make = simulated_services(maker_, options_);
  // copy_fault() executes under version 1.
  if (service.supported_service_versions().newest != 1) return "";
  return statemachine::copy_fault([&] { return std::move(make()[kSimulatedService]); }, bodies);
}

void RunChecker::add_to(SimulationReport& report) {
  report.writes.assign(reference_.writes().begin(), reference_.writes().end());
  for (const RecordedCall& call : history_.calls()) {
    if (!call.answer || reference_.is_request(call.body)) continue;
    ++report.commands;
    if (call.answer->status != CommandStatus::kOk) ++report.refused;
  }
  if (!maker_.has_entities) return;
  const auto totals = reference_.service().owned()->entity_counters()->totals();
  report.timers += totals[statemachine::EntityCounters::kTimers].second;
  report.failed_timers += totals[statemachine::EntityCounters::kTimerFailures].second;
}

}  // namespace annulus::tools
