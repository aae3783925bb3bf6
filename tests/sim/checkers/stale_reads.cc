#include "tests/sim/checkers/stale_reads.h"

#include <algorithm>
#include <map>
#include <utility>
#include <vector>

namespace annulus::sim {
namespace {

/// By id: the instance that it is known to have seen, or to have been executed at; 0: none is.
std::vector<std::uint64_t> places(const History& history, const Replay& replay) {
  std::vector<std::uint64_t> at(history.operations.size() + 1);
  for (std::size_t i = 0; i < replay.placed().size(); ++i) {
    // What is ordered twice may have been answered as of the first time.
    std::uint64_t& place = at[replay.placed()[i].operation];
    if (place == 0) place = replay.placed_at()[i];
  }
  for (const Recorded& each : history.operations) {
    if (each.stale_as_of != 0) at[each.operation.id] = each.stale_as_of;
  }
  return at;
}

std::string check_order(const History& history, const Replay& replay) {
  const std::vector<std::uint64_t> at = places(history, replay);
  std::map<std::pair<std::uint32_t, std::uint32_t>, std::vector<const Recorded*>> streams;
  for (const Recorded& read : history.operations) {
    std::vector<const Recorded*>& before = streams[{read.client, read.stream}];
    for (const Recorded* each : before) {
      if (read.stale_as_of == 0 || each->operation.returned >= read.operation.invoked) continue;
      if (at[each->operation.id] <= read.stale_as_of) continue;
      return "as of instance " + std::to_string(read.stale_as_of) +
             ", though its stream had seen " + std::to_string(at[each->operation.id]) + ": " +
             describe(read.operation);
    }
    before.push_back(&read);
  }
  return {};
}

}  // namespace

std::string check_stale_reads(const History& history, const Replay& replay,
                              std::uint32_t reply_bytes_max, const Limits& limits) {
  std::multimap<std::uint64_t, const Operation*> reads;
  for (const Recorded& each : history.operations) {
    if (each.stale_as_of != 0) reads.emplace(each.stale_as_of, &each.operation);
  }
  if (reads.empty()) return {};
  Model model(reply_bytes_max, limits);
  auto next = reads.begin();
  for (std::size_t i = 0; i <= replay.placed().size(); ++i) {
    const bool end = i == replay.placed().size();
    for (; next != reads.end() && (end || next->first < replay.placed_at()[i]); ++next) {
      const Operation& read = *next->second;
      // A replica that is behind the upgrade refuses Redis commands, which the model does not know.
      if (next->first <= replay.redis_from() &&
          read.body.find(kRedisKeyPrefix) != std::string::npos)
        continue;
      if (model.apply(read.service, as_bytes(read.body), read.outcome.reply) == read.outcome)
        continue;
      return "not the state as of instance " + std::to_string(next->first) + ": " + describe(read);
    }
    if (end) break;
    const Operation& placed = history.operations[replay.placed()[i].operation - 1].operation;
    if (const auto& changed = replay.placed()[i].limits) model.set_limits(*changed);
    model.set_feature_level(replay.placed()[i].feature_level);
    model.apply(placed.service, as_bytes(placed.body));
  }
  return check_order(history, replay);
}

}  // namespace annulus::sim
