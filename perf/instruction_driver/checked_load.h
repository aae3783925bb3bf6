// The client's stage in the instruction driver. It submits planned commands from eight sessions in
// turn, in waves of full batches, and compares each reply with the planned one.
#pragma once

#include <cstdint>
#include <span>
#include <vector>

#include "perf/instruction_driver/counted_cluster.h"
#include "perf/instruction_driver/workload.h"
#include "statemachine/client.h"

namespace annulus::perf {

class CheckedLoad final : public dataplane::Stage, public statemachine::CompletionSink {
 public:
  /// A wave has this many batches, and starts when the previous wave has been answered. The replica
  /// therefore finds a queue of batches, as it does under load.
  static constexpr std::uint32_t kWaveBatches = 16;

  /// `cluster` outlives the load.
  CheckedLoad(CountedCluster& cluster, std::uint32_t batch_commands);

  Status open_sessions();
  /// Runs the cluster until all commands are answered. It fails if a reply is wrong or missing.
  Status run(std::span<const PlannedCommand> commands);
  /// How many batches the client has proposed so far.
  std::uint64_t batches() const;

  dataplane::PollResult poll(Nanos now, std::uint32_t budget) override;
  const char* name() const override { return "client"; }
  void on_completions(std::span<const statemachine::Completion> completions, Nanos now) override;

 private:
  std::uint32_t submit_wave(Nanos now);

  CountedCluster& cluster_;
  statemachine::Client& client_;
  const std::uint32_t wave_commands_;
  std::vector<statemachine::SessionHandle> sessions_;
  std::span<const PlannedCommand> commands_;
  std::size_t submitted_ = 0;
  std::size_t answered_ = 0;
  Status status_;
};

}  // namespace annulus::perf
