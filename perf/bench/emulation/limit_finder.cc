#include "perf/bench/emulation/limit_finder.h"

#include <algorithm>
#include <array>

#include "dataplane/result.h"

namespace annulus::bench {

LimitFinder::LimitFinder(std::span<const Resource> at_start) {
  for (const Resource& resource : at_start) uses_.push_back({resource});
}

void LimitFinder::add_slice(Nanos length, std::span<const Resource> resources) {
  CHECK(resources.size() == uses_.size() && !uses_.empty());
  time_ += length;
  Use* busiest = &uses_.front();
  Nanos most = 0;
  for (std::size_t i = 0; i < uses_.size(); ++i) {
    Use& use = uses_[i];
    const Nanos due = use.backlog + resources[i].busy - use.resource.busy;
    const Nanos worked = std::min(due, length);
    use.resource.busy = resources[i].busy;
    use.backlog = due - worked;
    use.worked += worked;
    // A tie goes to the resource with more total busy time, which is probably the bottleneck.
    if (worked < most || (worked == most && use.worked <= busiest->worked)) continue;
    most = worked;
    busiest = &use;
  }
  busiest->worked_as_busiest += most;
}

std::string LimitFinder::limit() const {
  struct Kind {
    Nanos worked_as_busiest = 0;
    const Use* first = nullptr;
  };
  std::array<Kind, 3> kinds{};
  Nanos limited = 0;
  for (const Use& use : uses_) {
    Kind& kind = kinds.at(static_cast<std::size_t>(use.resource.kind));
    kind.worked_as_busiest += use.worked_as_busiest;
    limited += use.worked_as_busiest;
    if (kind.first == nullptr || use.worked_as_busiest > kind.first->worked_as_busiest) {
      kind.first = &use;
    }
  }
  const Nanos tenth = time_ / 10;
  if (limited <= time_ - tenth) return "";
  std::ranges::stable_sort(kinds, std::greater(), &Kind::worked_as_busiest);
  std::string name = kinds[0].first->resource.name;
  if (kinds[1].worked_as_busiest > tenth) name += ", and at times " + kinds[1].first->resource.name;
  return name;
}

double LimitFinder::busiest_share(Resource::Kind kind) const {
  Nanos most = 0;
  for (const Use& use : uses_) {
    if (use.resource.kind == kind) most = std::max(most, use.worked);
  }
  return static_cast<double>(most) / static_cast<double>(time_);
}

}  // namespace annulus::bench
