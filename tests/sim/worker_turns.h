// The turns of one worker of a simulated replica. After some of them the worker is busy for a
// while, so that the others run ahead of it or wait for it. The world polls this in place of the
// worker.
#pragma once

#include <cstdint>

#include "consensus/state_exchange.h"
#include "dataplane/stage.h"
#include "tests/sim/rng.h"
#include "tests/sim/world.h"

namespace annulus::sim {

class WorkerTurns final : public dataplane::Stage {
 public:
  /// `copies` is set for the first worker only. That one is slow while it copies the state, as with
  /// a large one, so that a command which is wrongly executed in between shows in the copy.
  WorkerTurns(World& world, dataplane::Stage& worker, const consensus::StateExchange* copies,
              Rng rng);

  dataplane::PollResult poll(Nanos now, std::uint32_t budget) override;
  const char* name() const override { return worker_.name(); }

 private:
  World& world_;
  dataplane::Stage& worker_;
  const consensus::StateExchange* const copies_;
  Rng rng_;
  const Nanos busy_max_;
  Nanos busy_until_ = 0;
  Nanos pause_ = 0;  // after the last turn, in which the worker only waited
};

}  // namespace annulus::sim
