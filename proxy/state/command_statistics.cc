#include "proxy/state/command_statistics.h"

#include "dataplane/result.h"

namespace annulus::proxy {

CommandStatistics::CommandStatistics(const dataplane::Counters<ProxyCounter>& counters)
    : counters_(counters), rows_(kRows) {
  CHECK(all_commands().size() <= kRows / 2);
  for (const CommandInfo* command : all_commands()) rows_[index_of(*command)].command = command;
}

void CommandStatistics::add_histogram(Row& row) {
  row.latencies = std::make_unique<LatencyHistogram>();
}

void CommandStatistics::sample(Nanos now) {
  const bool first = newer_.at == kNever;
  if (!first && now - newer_.at < kSecond) return;
  const Sample latest{now, commands()};
  older_ = first ? latest : newer_;
  newer_ = latest;
}

std::uint64_t CommandStatistics::commands_per_second(Nanos now) const {
  if (now <= older_.at) return 0;
  return static_cast<std::uint64_t>(static_cast<double>(commands() - older_.commands) * kSecond /
                                    static_cast<double>(now - older_.at));
}

void CommandStatistics::reset() {
  for (Row& each : rows_) each = {.command = each.command};
  errors_ = {};
  hit_counts_ = {};
  for (std::size_t i = 0; i < at_reset_.size(); ++i) at_reset_[i] = counters_.values()[i].get();
}

std::uint64_t CommandStatistics::since_reset(ProxyCounter counter) const {
  return counters_[counter].get() - at_reset_[static_cast<std::size_t>(counter)];
}

}  // namespace annulus::proxy
