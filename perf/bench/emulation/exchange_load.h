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

class ExchangeLoad final : public CheckedLoad, private dataplane::Stage, private tools::Workload {
 public:
  static constexpr const char* kService = "exchange";
  static tools::ServiceMaker service();

  /// In the loading phase it places `resting` orders. It then sends `rate` a second, or with 0 as
  /// many as its sessions allow.
  ExchangeLoad(std::uint64_t resting, std::uint64_t seed, double rate, const tools::Config& config,
               std::unique_ptr<dataplane::Transport> transport);

  dataplane::Stage& stage() override { return *this; }
  void set_phase(Load::Phase phase) override;
  bool settled() const override { return to_load_.load() == 0 && traffic_.idle(); }
  const dataplane::Counters<LoadCounter>& counters() const override { return counters_; }
  const dataplane::Histogram& latency() const override { return latency_; }

 private:
  dataplane::PollResult poll(Nanos now, std::uint32_t budget) override;
  const char* name() const override { return "client"; }
  Nanos due_at() const override { return due_at_; }
  Next next() override;
  void encode(std::span<std::byte> body) override;
  bool check(const statemachine::Completion& completion) override;

  const std::unique_ptr<dataplane::Transport> transport_;
  const std::uint8_t service_;
  const std::uint64_t resting_;
  const double rate_;
  std::atomic<std::uint64_t> to_load_{0};
  std::atomic<bool> is_paced_{false};
  Nanos now_ = 0;
  Nanos due_at_ = 0;  // It is 0 in a closed loop.
  Random random_;
  perf::OrderStream orders_;
  std::string order_ = orders_.next();
  dataplane::Counters<LoadCounter> counters_;
  dataplane::Histogram latency_;
  tools::Traffic traffic_{*this};
  statemachine::Client client_;
};

}  // namespace annulus::bench
