// A redis-server or valkey-server and its replicas as a MeasuredSystem. Each of them either syncs
// its append-only file after every write, or stores nothing.
#pragma once

#include <memory>

#include "perf/bench/cluster/measured_system.h"
#include "perf/bench/harness/child.h"
#include "tools/cli/process/reserved_ports.h"

namespace annulus::bench {

class RedisServers final : public MeasuredSystem {
 public:
  /// It is valkey-server if that is installed, and redis-server otherwise.
  static std::string default_program() {
    return require_program("valkey-server", "") ? "valkey-server" : "redis-server";
  }
  /// Returns what the program calls itself, such as "Valkey 9.1.0".
  static annulus::Result<std::string> name_and_version(const std::string& program);
  /// Returns when the replicas follow the primary. The servers' files go into `directory`.
  static annulus::Result<std::unique_ptr<MeasuredSystem>> start(const std::string& program,
                                                                std::uint32_t replicas,
                                                                const std::string& directory,
                                                                bool is_durable = true);

  std::vector<std::uint16_t> ports() const override { return {ports_.front().first()}; }
  std::vector<pid_t> pids() const override;
  Status settle() const override;
  Status verify(const ReadBack& read_back) const override;

 private:
  Status start_server(const std::string& program, const std::string& directory, bool is_durable);
  annulus::Result<std::vector<std::string>> call_primary(
      const std::vector<std::vector<std::string>>& commands) const;
  Status wait_for_replicas() const;

  // The primary is the first of both lists.
  std::vector<std::unique_ptr<Child>> servers_;
  std::vector<tools::ReservedPorts> ports_;
};

}  // namespace annulus::bench
