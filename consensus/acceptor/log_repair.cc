#include "consensus/acceptor/log_repair.h"

#include "consensus/latency.h"

namespace annulus::consensus {

/// The others may hold a recently lost value without knowing that it was chosen. This acceptor then
/// resumes before it, like one that fell behind. A loss more than kUndecidedMax instances ago is
/// known to be chosen by all who accepted the later ones. A single acceptor has nobody to ask.
std::optional<InstanceRange> LogRepair::restore(const RecoveredAcceptor& recovered) {
  unknown_ = recovered.unknown;
  queued_ = recovered.missing;
  Instance top = std::max(recovered.chosen_below, unknown_.below);
  if (!recovered.accepted.empty()) top = std::max(top, recovered.accepted.back().instance + 1);
  const auto recent =
      std::ranges::find_if(queued_, [&](Instance lost) { return lost + kUndecidedMax >= top; });
  std::optional<InstanceRange> relearn;
  if (recent != queued_.end() && configuration_.acceptors.size() != 1) {
    relearn = {*recent, queued_.back() + 1};
    unknown_ = {*recent, std::max(unknown_.below, relearn->below)};
    queued_.erase(recent, queued_.end());
  }
  queued_.reserve(queued_.size() + kUndecidedMax);  // for add()
  return relearn;
}

bool LogRepair::add(Instance instance) {
  if (lost(instance) || queued_.size() == queued_.capacity()) return false;
  queued_.push_back(instance);
  return true;
}

void LogRepair::forget_below(Instance trimmed_below) {
  std::erase_if(queued_, [&](Instance lost) { return lost < trimmed_below; });
  for (Fetch& fetch : fetches_) {
    if (fetch.instance != Instance{} && fetch.instance < trimmed_below) fetch = Fetch{};
  }
}

Nanos LogRepair::tick(std::uint32_t self, Ballot promised, Nanos now, Effects& effects) {
  const auto count = static_cast<std::uint32_t>(configuration_.acceptors.size());
  Nanos deadline = kNever;
  if (count == 1) return deadline;
  for (Fetch& fetch : fetches_) {
    if (fetch.instance == Instance{}) {
      if (queued_.empty()) continue;
      fetch = {.instance = queued_.back()};
      queued_.pop_back();
    }
    if (fetch.pull_at <= now && effects.room() >= Effects::kPerStepMax) {
      const std::uint32_t from = (self + 1 + fetch.pulls % (count - 1)) % count;
      counters_[AcceptorCounter::kValuesPulled].add();
      effects.pull_value(configuration_.acceptors[from].endpoint, promised, fetch.instance,
                         fetch.assembly.missing());
      fetch.pull_at = now + (kRetryAfter << std::min(fetch.pulls++, 6u));
    }
    deadline = std::min(deadline, std::max(fetch.pull_at, now + 1));
  }
  return deadline;
}

LogRepair::Fetch* LogRepair::find(Instance instance) {
  Fetch* const fetch = std::ranges::find(fetches_, instance, &Fetch::instance);
  return fetch != fetches_.end() ? fetch : nullptr;
}

bool LogRepair::lost(Instance instance) const {
  return std::ranges::find(fetches_, instance, &Fetch::instance) != fetches_.end() ||
         std::ranges::find(queued_, instance) != queued_.end();
}

}  // namespace annulus::consensus
