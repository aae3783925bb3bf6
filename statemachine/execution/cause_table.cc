#include "statemachine/execution/cause_table.h"

#include <algorithm>
#include <functional>
#include <span>

#include "statemachine/execution/wait_gauge_names.h"

namespace annulus::statemachine {

std::string printable_cause(std::string text) {
  std::ranges::replace_if(
      text, [](char c) { return c < ' ' || c > '~' || c == ',' || c == '=' || c == ':'; }, '_');
  return text;
}

void CauseTable::add(const Cause& cause) {
  Text text{};
  cause.text.copy(text.data(), text.size() - 1);
  table_.try_change([&](Table& table) {
    const std::span<Row> used = std::span(table.rows).first(table.count);
    Row* row = std::to_address(std::ranges::find(used, text, &Row::text));
    if (row == std::to_address(used.end())) {
      if (table.count == kCausesMax) row = &*std::ranges::min_element(used, {}, &Row::nanoseconds);
      table.count = std::min(table.count + 1, kCausesMax);
      *row = {text};
    }
    row->commands += cause.commands;
    row->nanoseconds += cause.nanoseconds;
    table.nanoseconds += cause.nanoseconds;
  });
}

std::vector<Cause> CauseTable::snapshot() const {
  const Table table = table_.load();
  std::vector<Cause> causes;
  for (const Row& row : std::span(table.rows).first(table.count)) {
    causes.push_back({row.text.data(), row.commands, row.nanoseconds});
  }
  std::ranges::sort(causes, std::greater(), &Cause::nanoseconds);
  return causes;
}

void CauseTable::add_overload_gauges(dataplane::Registry& registry, const std::string& node) const {
  registry.add({node, kOverloadStage, "nanos", [this] { return table_.load().nanoseconds; }});
  registry.add_family({node, kOverloadCauseStage, [this] {
                         dataplane::Registry::Family::Values values;
                         for (const Cause& cause : snapshot()) {
                           values.emplace_back(cause.text, cause.nanoseconds);
                         }
                         return values;
                       }});
}

}  // namespace annulus::statemachine
