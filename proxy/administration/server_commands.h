// The commands with which tools administer and monitor a server, and the state behind them: a
// proxy's settings, statistics and slow log. LocalCommands owns it, and the proxy reports to it
// every command that it has answered.
#pragma once

#include <cstdint>
#include <span>
#include <string>
#include <string_view>

#include "proxy/administration/command_statistics.h"
#include "proxy/administration/settings.h"
#include "proxy/administration/slow_log.h"

namespace annulus::proxy {

class ServerCommands {
 public:
  /// `counters` outlives this.
  explicit ServerCommands(const dataplane::Counters<ProxyCounter>& counters);

  /// Answers a command with CommandId::kServer whose arity was checked.
  void execute(const CommandInfo& command, std::span<const std::string_view> arguments,
               RespWriter& writer);
  /// Answers a CONFIG SET that changes nothing in the cluster.
  void config_set(const Settings::Change& change, RespWriter& writer);

  /// Records the command of `trace` as answered. `connection` is null if its client has left.
  void record(const CommandTrace& trace, const Connection* connection, bool failed, Nanos now) {
    const Nanos waited = now - trace.began_at;
    statistics_.count_call(*trace.command, waited, failed);
    if (slow_log_.wants(waited) && connection != nullptr) {
      slow_log_.add(trace, waited, *connection, unix_time_us() / 1'000'000);
    }
  }

  /// By how much this machine's calendar clock is ahead of the cluster's; see ClusterTime.
  void set_skew_ms(std::int64_t skew_ms) { skew_ms_ = skew_ms; }
  /// The calendar time by which keys expire.
  std::int64_t unix_time_us() const;
  std::int64_t started_unix_seconds() const { return started_unix_seconds_; }
  /// Differs after every start, which is how tools notice a restart.
  const std::string& run_id() const { return run_id_; }

  const Settings& settings() const { return settings_; }
  CommandStatistics& statistics() { return statistics_; }
  const CommandStatistics& statistics() const { return statistics_; }

 private:
  void config_rewrite(RespWriter& writer) const;

  Settings settings_;
  CommandStatistics statistics_;
  SlowLog slow_log_;
  std::int64_t skew_ms_ = 0;
  const std::int64_t started_unix_seconds_;
  const std::string run_id_;
};

}  // namespace annulus::proxy
