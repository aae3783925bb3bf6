// The execution mode `sequential`: one worker, on the sequencer's core, executes every command in
// order. It is the baseline of the papers, and what any mode comes to with one worker.
#include "statemachine/execution/parallelizers/parallelizer.h"
#include "statemachine/execution/worker/worker.h"

namespace annulus::statemachine {
namespace {

class SequentialParallelizer final : public Parallelizer {
 public:
  explicit SequentialParallelizer(const ParallelizerSetting& setting)
      : worker_(setting.context, *setting.executors[0], 0, {&unmerged_, 1}) {
    CHECK(setting.executors.size() == 1);
  }

  dataplane::PollResult poll(std::uint32_t /*worker*/, Nanos now) override {
    return worker_.poll(now);
  }
  std::uint64_t finished() const override { return worker_.finished(); }

 private:
  UnmergedBytes unmerged_;
  Worker worker_;
};

}  // namespace

std::unique_ptr<Parallelizer> make_sequential_parallelizer(const ParallelizerSetting& setting) {
  return std::make_unique<SequentialParallelizer>(setting);
}

}  // namespace annulus::statemachine
