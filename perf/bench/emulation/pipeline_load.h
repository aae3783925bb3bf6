// Runs a RedisLoad of SETs or GETs as a stage, which never blocks and has the time of its emulated
// core. The connections are real ones over TCP.
#pragma once

#include <atomic>

#include "perf/bench/emulation/checked_load.h"
#include "perf/bench/emulation/emulation.h"
#include "perf/bench/load/redis_load.h"

namespace annulus::bench {

class PipelineLoad final : public CheckedLoad, private dataplane::Stage {
 public:
  /// The clients are numbered from 0, and each has its own share of the keys.
  PipelineLoad(const EmulationOptions& options, std::uint32_t number);
  /// Opens its connections to a port of 127.0.0.1.
  Status connect(std::uint16_t port) { return load_.connect({port}, std::string()); }

  dataplane::Stage& stage() override { return *this; }
  void set_phase(Load::Phase phase) override { phase_.store(phase); }
  bool settled() const override { return settled_.load() == phase_.load(); }
  const dataplane::Counters<LoadCounter>& counters() const override { return counters_; }
  const dataplane::Histogram& latency() const override { return latency_; }

 private:
  dataplane::PollResult poll(Nanos now, std::uint32_t budget) override;
  const char* name() const override { return "client"; }

  const double rate_;
  /// Clients with the same rate would otherwise all send their pipelines at the same moments.
  const Nanos start_delay_;
  Nanos starts_at_ = 0;  // the running phase, or 0 before that is set
  Nanos now_ = 0;
  RedisLoad load_;
  Load::Phase begun_ = Load::Phase::kIdle;  // the phase that `load_` is in
  std::atomic<Load::Phase> phase_{Load::Phase::kIdle};
  std::atomic<Load::Phase> settled_{Load::Phase::kNone};  // the phase that poll() has finished
  dataplane::Counters<LoadCounter> counters_;
  dataplane::Histogram latency_;
};

}  // namespace annulus::bench
