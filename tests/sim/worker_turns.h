// The turns of one worker of a simulated replica. After some of them the worker is busy for a
// while, so that the others run ahead of it or wait for it. The world polls this in place of the
// worker.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>

#include "consensus/state_exchange.h"
#include "dataplane/stage.h"
#include "tests/sim/rng.h"
#include "tests/sim/world.h"

namespace annulus::sim {

class WorkerTurns final : public dataplane::Stage {
 public:
  /// What the first worker needs besides, because it also copies the state.
  struct Copies {
    consensus::StateExchange& exchange;
    std::function<void(consensus::CopyMemory&)> on_copied;
  };

  WorkerTurns(World& world, dataplane::Stage& worker, std::optional<Copies> copies, Rng rng);

  dataplane::PollResult poll(Nanos now, std::uint32_t budget) override;
  const char* name() const override { return worker_.name(); }

 private:
  dataplane::PollResult poll_first(Copies& copies, Nanos now, std::uint32_t budget);

  World& world_;
  dataplane::Stage& worker_;
  std::optional<Copies> copies_;
  Rng rng_;
  const Nanos busy_max_;
  Nanos busy_until_ = 0;
  Nanos pause_ = 0;  // after the last turn, in which the worker only waited
};

}  // namespace annulus::sim
