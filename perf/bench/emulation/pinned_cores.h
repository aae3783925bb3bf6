// Runs each core on a real, spinning thread with a CPU of its own. The emulation is compared with
// it.
#pragma once

#include <deque>
#include <thread>
#include <vector>

#include "dataplane/core_loop.h"
#include "dataplane/core_map.h"
#include "perf/bench/emulation/core_runner.h"

namespace annulus::bench {

class PinnedCores final : public CoreRunner {
 public:
  PinnedCores() = default;
  PinnedCores(const PinnedCores&) = delete;
  PinnedCores& operator=(const PinnedCores&) = delete;
  ~PinnedCores() override {
    for (dataplane::CoreLoop& loop : loops_) loop.stop();
    for (std::thread& thread : threads_) thread.join();
  }

  /// This process must have a CPU for each core.
  void add_core(std::uint32_t /*machine*/, std::vector<dataplane::Stage*> stages) override {
    CHECK(loops_.size() < cpus_.size());
    stages_.push_back(stages);
    loops_.emplace_back(std::move(stages), dataplane::LoopOptions{dataplane::IdlePolicy::kSpin},
                        clock_);
  }
  /// The cores keep running between the calls.
  void run_for(Nanos duration) override {
    for (std::size_t i = threads_.size(); i < loops_.size(); ++i) {
      threads_.emplace_back([this, i] {
        CHECK(dataplane::pin_this_thread(cpus_[i]).ok());
        loops_[i].run();
      });
    }
    std::this_thread::sleep_for(std::chrono::nanoseconds(duration));
  }
  Nanos now() override { return clock_.now(); }
  Nanos busy_time(std::uint32_t core) const override {
    Nanos busy = 0;
    for (const dataplane::Stage* const stage : stages_[core]) busy += useful_time(*stage);
    return busy;
  }

 private:
  const std::vector<std::uint32_t> cpus_ = dataplane::this_host().cpus;
  dataplane::TscClock clock_;
  std::vector<std::vector<dataplane::Stage*>> stages_;  // by core
  std::deque<dataplane::CoreLoop> loops_;
  std::vector<std::thread> threads_;
};

}  // namespace annulus::bench
