#include "node/server/health/figures.h"

#include <algorithm>
#include <chrono>

namespace annulus::tools {

Figures Figures::read(const dataplane::Registry& registry) {
  const std::chrono::duration<double> time = std::chrono::steady_clock::now().time_since_epoch();
  Figures figures{time.count(), dataplane::TscClock::cycles_per_nano() * 1e9};
  for (const dataplane::Registry::Group& group : registry.groups()) {
    for (std::size_t i = 0; i < group.values.size(); ++i) {
      figures.values[{group.node, group.stage, group.names[i]}] += group.values[i].get();
    }
  }
  for (const dataplane::Registry::Gauge& gauge : registry.gauges()) {
    figures.values[{gauge.node, gauge.stage, gauge.name}] = gauge.read();
  }
  for (const auto& [node, name, histogram] : registry.histograms()) {
    figures.histograms[{node, name}] = histogram->snapshot();
  }
  figures.throttling = dataplane::cpu_throttling();
  return figures;
}

double Figures::value(const FigureKey& key) const {
  const auto found = values.find(key);
  return found == values.end() ? 0 : static_cast<double>(found->second);
}

std::map<std::string, double> Figures::by_node(std::string_view stage,
                                               std::string_view name) const {
  std::map<std::string, double> found;
  for (const auto& [key, number] : values) {
    if (key.name == name && key.stage == stage) found[key.node] = static_cast<double>(number);
  }
  return found;
}

double Period::growth(const FigureKey& key) const {
  const double last = now.value(key);
  const double first = before.value(key);
  return last < first ? last : last - first;
}

double Period::total_rate(const std::string& stage, const std::string& name) const {
  double sum = 0;
  for (const auto& each : now.by_node(stage, name)) sum += rate({each.first, stage, name});
  return sum;
}

dataplane::Histogram::Snapshot Period::recorded(std::string_view name,
                                                std::string_view node) const {
  dataplane::Histogram::Snapshot all;
  for (const auto& [key, last] : now.histograms) {
    if (key.second != name || (!node.empty() && key.first != node)) continue;
    const auto first = before.histograms.find(key);
    const bool continues =
        first != before.histograms.end() &&
        std::ranges::equal(first->second.buckets, last.buckets, std::less_equal{});
    all.merge(continues ? last.since(first->second) : last);
  }
  return all;
}

}  // namespace annulus::tools
