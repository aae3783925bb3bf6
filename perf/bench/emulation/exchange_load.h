// The orders of the exchange's benchmark, from a native client on a DPDK port of its own.
#pragma once

#include <atomic>
#include <memory>
#include <string>

#include "node/config.h"
#include "node/services.h"
#include "perf/bench/emulation/checked_load.h"
#include "perf/exchange_bench/order_stream.h"
#include "tools/cli/demo/traffic.h"

namespace annulus::bench {

class ExchangeLoad final : public CheckedLoad, private tools::Workload {
 public:
  static constexpr const char* kService = "exchange";
  static tools::ServiceMaker service();

  /// In the loading phase it places `resting` orders.
  ExchangeLoad(std::uint64_t resting, std::uint64_t seed, const tools::Config& config,
               std::unique_ptr<dataplane::Transport> transport);

  dataplane::Stage& stage() override { return traffic_; }
  void set_phase(Load::Phase phase) override;
  bool settled() const override { return to_load_.load() == 0 && traffic_.idle(); }
  const dataplane::Counters<LoadCounter>& counters() const override { return counters_; }
  const dataplane::Histogram& latency() const override { return latency_; }

 private:
  Next next() override;
  void encode(std::span<std::byte> body) override;
  bool check(const statemachine::Completion& completion) override;

  const std::unique_ptr<dataplane::Transport> transport_;
  const std::uint8_t service_;
  const std::uint64_t resting_;
  std::atomic<std::uint64_t> to_load_{0};
  perf::OrderStream orders_;
  std::string order_ = orders_.next();
  dataplane::Counters<LoadCounter> counters_;
  dataplane::Histogram latency_;
  tools::Traffic traffic_{*this};
  statemachine::Client client_;
};

}  // namespace annulus::bench
