#include "tests/chaos/backup/moments.h"

#include <algorithm>
#include <map>

namespace annulus::chaos {
namespace {

using RestoredKeys = std::map<Key, std::vector<TransactionId>>;

bool may_have_written(const History& history, TransactionId id, const Key& key) {
  if (id == 0 || id > history.size() || history[id - 1].outcome == Outcome::kNotExecuted) {
    return false;
  }
  return std::ranges::any_of(history[id - 1].accesses, [&](const Access& access) {
    return access.is_write && access.key == key;
  });
}

/// Each key must have a value that it has had in the cluster.
Status check_restored_values(const History& history, const RestoredKeys& keys) {
  RestoredKeys longest;
  for (const Transaction& each : history) {
    for (const Access& access : each.accesses) {
      if (access.seen.size() > longest[access.key].size()) longest[access.key] = access.seen;
    }
  }
  for (const auto& [key, writers] : keys) {
    const bool is_known = key.is_appended()
                              ? std::ranges::mismatch(writers, longest[key]).in1 == writers.end()
                              : writers.empty() || may_have_written(history, writers[0], key);
    if (!is_known) return Error{"moment-forked: " + key.name() + " never had its restored value"};
  }
  return {};
}

/// A write to a register may have been overwritten, unless the restored one is certainly older.
bool is_write_missing(const History& history, const Transaction& write, const Key& key,
                      const std::vector<TransactionId>& writers) {
  if (key.is_appended() || writers.empty()) return std::ranges::count(writers, write.id) == 0;
  const Transaction& restored = history[writers[0] - 1];
  return restored.is_complete() && restored.ended < write.sent;
}

}  // namespace

void BackupPeriods::add_standstills(const History& history) {
  // The backup sees a standstill as a little longer than the clients do.
  constexpr Nanos kMargin = kMomentLagMax / 10;
  Nanos resumed = recorded.end;  // the first acknowledgement of a write that was sent later
  for (auto each = history.rbegin(); each != history.rend(); ++each) {
    if (!each->writes() || !each->is_complete() || each->ended >= resumed) continue;
    const Interval period{std::max(each->sent - kMargin, recorded.begin),
                          std::min(resumed + kMargin, recorded.end)};
    if (period.end - period.begin > kMomentLagMax) unwitnessed.push_back(period);
    resumed = each->ended;
  }
}

bool BackupPeriods::is_witnessed(Nanos moment) const {
  return std::ranges::none_of(unwitnessed, [moment](const Interval& period) {
    return period.begin <= moment && moment < period.end;
  });
}

std::vector<Nanos> BackupPeriods::draw_moments(bench::Random& random) const {
  const auto draw_from = [&](const Interval& period) {
    return period.begin + static_cast<Nanos>(random.below(period.end - period.begin + 1));
  };
  std::vector<Nanos> moments = {draw_from(recorded)};
  for (int left = 10'000; left > 0 && !is_witnessed(moments[0]); --left) {
    moments[0] = draw_from(recorded);
  }
  for (const std::vector<Interval>* periods : {&disturbed, &unwitnessed}) {
    if (!periods->empty()) moments.push_back(draw_from((*periods)[random.below(periods->size())]));
  }
  return moments;
}

Status BackupPeriods::check_refusal(Nanos moment, const std::string& error) const {
  // Acceptors that all restart without the backup may also trim what it lacks.
  const bool is_unknown = error.find("cannot be placed") != std::string::npos ||
                          error.find("has a gap") != std::string::npos;
  return is_unknown && !is_witnessed(moment) ? Status{} : Error{"moment-refused: " + error};
}

Status check_moment(const History& history, Nanos moment, const std::vector<Access>& restored) {
  RestoredKeys keys;
  for (const Access& access : restored) keys[access.key] = access.seen;
  if (Status known = check_restored_values(history, keys); !known) return known;
  const Transaction* last_present = nullptr;
  const Transaction* first_missing = nullptr;  // by the time of its acknowledgement
  for (const Transaction& each : history) {
    bool is_missing = false;
    for (const Access& access : each.accesses) {
      if (!access.is_write) continue;
      if (std::ranges::count(keys[access.key], each.id) != 0) last_present = &each;
      is_missing |= is_write_missing(history, each, access.key, keys[access.key]);
    }
    if (!is_missing) continue;
    if (last_present == &each) return Error{"moment-torn: it has a part of " + describe(each)};
    if (each.is_complete() && (first_missing == nullptr || each.ended < first_missing->ended)) {
      first_missing = &each;
    }
  }
  if (last_present != nullptr && last_present->sent > moment + kMomentLeadMax) {
    return Error{"moment-too-new: it has " + describe(*last_present)};
  }
  if (first_missing == nullptr) return {};
  if (first_missing->ended < moment - kMomentLagMax) {
    return Error{"moment-too-old: it lacks " + describe(*first_missing)};
  }
  if (last_present == nullptr || last_present->sent <= first_missing->ended) return {};
  return Error{"moment-torn: it has " + describe(*last_present) + ", but lacks " +
               describe(*first_missing)};
}

}  // namespace annulus::chaos
