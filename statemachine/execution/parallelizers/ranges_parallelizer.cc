// The execution mode `ranges`: nothing is scheduled. Every worker reads every descriptor, and
// executes the commands of the key classes that it owns (worker.h).
#include <algorithm>

#include "statemachine/execution/parallelizers/parallelizer.h"
#include "statemachine/execution/worker/worker.h"

namespace annulus::statemachine {
namespace {

class RangesParallelizer final : public Parallelizer {
 public:
  explicit RangesParallelizer(const ParallelizerSetting& setting)
      : unmerged_(setting.executors.size()) {
    for (std::uint32_t i = 0; i < setting.executors.size(); ++i) {
      workers_.push_back(
          std::make_unique<Worker>(setting.context, *setting.executors[i], i, unmerged_));
    }
  }

  dataplane::PollResult poll(std::uint32_t worker, Nanos now) override {
    return workers_[worker]->poll(now);
  }

  std::uint64_t finished() const override {
    std::uint64_t slowest = ~std::uint64_t{0};
    for (const auto& worker : workers_) slowest = std::min(slowest, worker->finished());
    return slowest;
  }

 private:
  std::vector<UnmergedBytes> unmerged_;
  std::vector<std::unique_ptr<Worker>> workers_;
};

}  // namespace

std::unique_ptr<Parallelizer> make_ranges_parallelizer(const ParallelizerSetting& setting) {
  return std::make_unique<RangesParallelizer>(setting);
}

}  // namespace annulus::statemachine
