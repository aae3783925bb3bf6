#include "node/assembly/wait_gauges.h"

#include <algorithm>
#include <utility>

#include "statemachine/execution/wait_gauge_names.h"

namespace annulus::tools {

WaitGauges::WaitGauges(const std::string& replica, dataplane::Registry& registry)
    : registry_(registry), total_{replica + ".wait"} {
  total_.count = add(total_.label, statemachine::kWaitTotalStage, "count");
  total_.nanos = add(total_.label, statemachine::kWaitTotalStage, "nanos");
  recent_ppm_ = add(total_.label, statemachine::kWaitTotalStage, "recent_ppm");
}

WaitGauges::~WaitGauges() {
  registry_.remove(total_.label);
  for (const auto& each : causes_) registry_.remove(each.second.label);
}

WaitGauges::Value WaitGauges::add(const std::string& label, const char* stage,
                                  const std::string& name) {
  auto value = std::make_shared<dataplane::Counter>();
  registry_.add({label, stage, name, [value] { return value->get(); }});
  return value;
}

void WaitGauges::update(const statemachine::WorkerCounters& counters,
                        std::span<const statemachine::Cause> causes) {
  const std::uint64_t nanos = counters[statemachine::WorkerCounter::kAllWaitedNanos].get();
  total_.count->set(counters[statemachine::WorkerCounter::kAllWaited].get());
  total_.nanos->set(nanos);
  const auto now = std::chrono::steady_clock::now();
  if (const auto ms = (now - second_began_) / std::chrono::milliseconds(1); ms >= 1'000) {
    const std::uint64_t ppm = (nanos - nanos_before_second_) / static_cast<std::uint64_t>(ms);
    recent_ppm_->set(std::min<std::uint64_t>(ppm, 1'000'000));
    second_began_ = now;
    nanos_before_second_ = nanos;
  }
  std::map<std::string, Shown> gone = std::exchange(causes_, {});
  for (const statemachine::Cause& cause : causes) {
    const std::string text = statemachine::printable_cause(cause.text);
    causes_.insert(gone.extract(text));
    Shown& shown = causes_[text];
    if (shown.label.empty()) {
      shown.label = total_.label + std::to_string(++causes_added_);
      shown.count = add(shown.label, statemachine::kWaitCountStage, text);
      shown.nanos = add(shown.label, statemachine::kWaitNanosStage, text);
    }
    shown.count->set(cause.commands);
    shown.nanos->set(cause.nanoseconds);
  }
  for (const auto& each : gone) registry_.remove(each.second.label);
}

}  // namespace annulus::tools
