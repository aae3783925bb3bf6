// Pipelines of SETs or GETs over real TCP connections to a Redis port. Unlike RedisLoad it is a
// stage, which never blocks and never reads a clock, so it can run on an emulated core.
#pragma once

#include <poll.h>

#include <array>
#include <atomic>
#include <string>
#include <vector>

#include "perf/bench/emulation/checked_load.h"
#include "perf/bench/emulation/emulation.h"
#include "tools/cli/demo/redis_link.h"

namespace annulus::bench {

class PipelineLoad final : public CheckedLoad, private dataplane::Stage {
 public:
  PipelineLoad(const EmulationOptions& options, std::uint64_t seed)
      : load_(options.load), keys_(options.keys), random_(seed) {}
  /// Opens its connections to a port of 127.0.0.1.
  Status connect(std::uint16_t port);

  dataplane::Stage& stage() override { return *this; }
  void set_phase(Load::Phase phase) override { phase_.store(phase); }
  bool settled() const override { return settled_.load() == phase_.load(); }
  const dataplane::Counters<LoadCounter>& counters() const override { return counters_; }
  const dataplane::Histogram& latency() const override { return latency_; }

 private:
  static constexpr std::uint32_t kPipelineCommands = 64;

  struct Connection {
    tools::RedisLink link;
    std::string request = {};
    std::string expected = {};  // It is empty while no pipeline is outstanding.
    std::size_t received_bytes = 0;
    std::uint32_t commands = 0;
    Nanos sent_at = 0;
  };

  dataplane::PollResult poll(Nanos now, std::uint32_t budget) override;
  const char* name() const override { return "client"; }
  void send_pipeline(Connection& connection, bool is_loading, Nanos now);
  void add_command(Connection& connection, std::uint64_t key, bool writes);
  void receive(Connection& connection, Nanos now);

  const EmulatedLoad load_;
  const std::uint32_t keys_;
  Random random_;
  std::vector<Connection> connections_;
  std::vector<pollfd> waits_;  // by connection
  std::uint32_t keys_loaded_ = 0;
  std::string value_;
  std::array<char, 65'536> input_{};
  std::atomic<Load::Phase> phase_{Load::Phase::kIdle};
  std::atomic<Load::Phase> settled_{Load::Phase::kNone};  // the phase that poll() has finished
  dataplane::Counters<LoadCounter> counters_;
  dataplane::Histogram latency_;
};

}  // namespace annulus::bench
