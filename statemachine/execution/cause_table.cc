#include "statemachine/execution/cause_table.h"

#include <algorithm>
#include <functional>

#include "statemachine/execution/wait_gauge_names.h"

namespace annulus::statemachine {

std::string printable_cause(std::string text) {
  std::ranges::replace_if(
      text, [](char c) { return c < ' ' || c > '~' || c == ',' || c == '=' || c == ':'; }, '_');
  return text;
}

void CauseTable::add(const Cause& cause) {
  const std::unique_lock lock(mutex_, std::try_to_lock);
  if (!lock.owns_lock()) return;
  auto known = std::ranges::find(causes_, cause.text, &Cause::text);
  if (known == causes_.end()) {
    if (causes_.size() == kCausesMax) {
      causes_.erase(std::ranges::min_element(causes_, {}, &Cause::nanoseconds));
    }
    known = causes_.insert(causes_.end(), {cause.text});
  }
  known->commands += cause.commands;
  known->nanoseconds += cause.nanoseconds;
  nanoseconds_ += cause.nanoseconds;
}

std::vector<Cause> CauseTable::snapshot() const {
  const std::scoped_lock lock(mutex_);
  std::vector<Cause> causes = causes_;
  std::ranges::sort(causes, std::greater(), &Cause::nanoseconds);
  return causes;
}

void CauseTable::add_overload_gauges(dataplane::Registry& registry, const std::string& node) const {
  registry.add({node, kOverloadStage, "nanos", [this] {
                  const std::scoped_lock lock(mutex_);
                  return nanoseconds_;
                }});
  registry.add_family({node, kOverloadCauseStage, [this] {
                         dataplane::Registry::Family::Values values;
                         for (const Cause& cause : snapshot()) {
                           values.emplace_back(cause.text, cause.nanoseconds);
                         }
                         return values;
                       }});
}

}  // namespace annulus::statemachine
