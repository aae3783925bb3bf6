// A Load with a native client on a DPDK port of its own.
#pragma once

#include <memory>

#include "node/config.h"
#include "perf/bench/emulation/checked_load.h"
#include "perf/bench/emulation/emulation.h"

namespace annulus::bench {

class NativeLoad final : public CheckedLoad {
 public:
  NativeLoad(const EmulationOptions& options, std::uint64_t seed, const tools::Config& config,
             std::unique_ptr<dataplane::Transport> transport);

  void add_counters(dataplane::Registry& registry, const std::string& name);

  dataplane::Stage& stage() override { return load_; }
  void set_phase(Load::Phase phase) override { load_.set_phase(phase); }
  bool settled() const override { return load_.settled(); }
  const dataplane::Counters<LoadCounter>& counters() const override { return load_.counters(); }
  const dataplane::Histogram& latency() const override { return load_.latency(); }
  Load* generator() override { return &load_; }

 private:
  const std::unique_ptr<dataplane::Transport> transport_;
  const LoadOptions options_;
  Load load_;
  statemachine::Client client_;
};

}  // namespace annulus::bench
