// The reference cluster as a MeasuredSystem: three server processes that each have an acceptor, a
// replica and a proxy, with logs on disk and a secret.
#pragma once

#include <memory>

#include "perf/bench/cluster/measured_system.h"
#include "tools/cli/dev/local_servers.h"

namespace annulus::bench {

class ReferenceCluster final : public MeasuredSystem {
 public:
  static constexpr std::uint32_t kMtu = 1'500;

  /// `options` names the directory, the transport and the sizes. Returns when the cluster serves.
  static annulus::Result<std::unique_ptr<ReferenceCluster>> start(
      tools::ProcessClusterOptions options, const tools::StopSignals& signals);
  explicit ReferenceCluster(std::unique_ptr<tools::LocalServers> servers)
      : servers_(std::move(servers)) {}

  /// Fails unless all replicas have the same state.
  static Status expect_agreement(const tools::LocalServers& servers);
  const tools::LocalServers& servers() const { return *servers_; }

  std::vector<std::uint16_t> ports() const override { return servers_->redis_ports(); }
  std::vector<pid_t> pids() const override;
  Status settle() const override;
  Status verify(const ReadBack& read_back) const override;

 private:
  const std::unique_ptr<tools::LocalServers> servers_;
};

}  // namespace annulus::bench
