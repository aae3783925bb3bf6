// The load generator for Redis ports of 127.0.0.1. In a closed loop, a connection sends a pipeline
// when its previous one has been answered. In an open loop, pipelines are due at a steady rate, and
// latency counts from that time. It shares its cores with the servers, so it checks the replies in
// place, and its cost does not grow with the number of idle connections.
#pragma once

#include <cstdint>
#include <deque>
#include <functional>
#include <limits>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "node/server/process/signals.h"
#include "perf/bench/load/checked_commands.h"
#include "perf/bench/load/noticed.h"
#include "tools/cli/demo/redis_link.h"
#include "tools/cli/process/stopwatch.h"

namespace annulus::bench {

using tools::Stopwatch;

struct RedisLoadOptions {
  std::uint32_t pipelines_max = 1;  // that one connection may have outstanding
  bool retries_errors = false;      // Otherwise an error reply fails the run.
  /// It returns seconds, and replaces the real clock.
  std::function<double()> clock = [watch = Stopwatch()] { return watch.seconds(); };
};

/// What one run sends, and when it ends. `seconds` and `until` apply only after the first reply.
struct RedisTraffic {
  double rate = 0;                   // commands a second; 0 means a closed loop
  std::uint32_t lower_percent = 50;  // the share of commands on the lower half of the keys
  std::uint32_t pipeline = 0;        // If this is not 0, it replaces the length in the workload.
  std::uint64_t outstanding_max = std::numeric_limits<std::uint64_t>::max();  // pipelines
  std::uint64_t pipelines = std::numeric_limits<std::uint64_t>::max();
  double seconds = std::numeric_limits<double>::infinity();
  std::function<bool(const Noticed&)> until = {};
  const tools::StopSignals* signals = nullptr;  // A signal fails the run.
};

/// A run fails at the first wrong reply. After that, the load cannot be used any more.
class RedisLoad {
 public:
  static constexpr int kPatienceSeconds = 300;  // without a reply

  explicit RedisLoad(CheckedCommands commands, RedisLoadOptions options = {});

  /// Replaces all connections, which take the ports in turn. The servers may have restarted.
  Status connect(const std::vector<std::uint16_t>& ports,
                 const annulus::Result<std::string>& password = proxy::password_of_environment());
  void disconnect() { connections_.clear(); }
  CheckedCommands& commands() { return commands_; }
  const CheckedCommands& commands() const { return commands_; }

  /// These return when all their commands have been answered.
  annulus::Result<Noticed> run(const RedisTraffic& traffic);
  annulus::Result<Noticed> write_all();
  annulus::Result<Noticed> read_all();
  annulus::Result<Noticed> read_one(std::uint32_t key);
  /// Reads the keys that were written since commands().versions() returned `earlier`.
  annulus::Result<Noticed> read_since(const CheckedCommands::Versions& earlier);
  /// Reads all keys through one port, and leaves the load disconnected.
  Status read_all_at(std::uint16_t port);

  /// A caller that must not block begins a run while is_done(), and then calls poll().
  void begin(const RedisTraffic& traffic);
  void begin_writing_all();
  void stop_sending() { is_sending_ = false; }
  bool is_done() const { return !is_sending_ && outstanding_ == 0; }
  /// Sends what is due, and waits for replies for at most that long. Returns how many sends and
  /// receives it made.
  annulus::Result<std::uint32_t> poll(double wait_seconds);
  /// The seconds until an open loop sends its next pipeline, unless that waits for a reply.
  std::optional<double> seconds_until_due() const {
    const bool is_paced = may_send() && traffic_.rate != 0;
    return is_paced ? std::optional(next_due() - now()) : std::nullopt;
  }
  /// Returns the pipelines that were answered since the last call, and forgets them.
  std::vector<Noticed::Answers> take_answers() { return std::exchange(noticed_.answers, {}); }

 private:
  struct Pipeline {
    double due = 0;
    std::vector<SentCommand> commands = {};
    std::vector<SentCommand> failed = {};
    std::size_t answered = 0;
  };
  struct Connection {
    tools::RedisLink link;
    std::vector<char> input;
    std::size_t received_bytes = 0;
    std::size_t checked_bytes = 0;
    std::deque<Pipeline> pipelines = {};
  };
  /// A run that sends one command for each key of a range.
  struct KeyPass {
    bool writes = false;
    std::uint32_t key_next = 0;
    std::uint32_t key_end = 0;
    const CheckedCommands::Versions* skips_unchanged = nullptr;
  };

  void begin_pass(const KeyPass& pass);
  annulus::Result<Noticed> finish();
  double now() const { return options_.clock() - began_; }
  bool may_send() const {
    return is_sending_ && !ready_.empty() && outstanding_ < traffic_.outstanding_max;
  }
  double next_due() const;
  void append_commands(std::uint32_t number, Pipeline& pipeline);
  Status send_due();
  Status send(std::uint32_t number, Pipeline pipeline);
  Status receive(std::uint32_t number);
  Status check_reply(Pipeline& pipeline, std::string_view reply);
  Status complete(std::uint32_t number, const Pipeline& pipeline);

  CheckedCommands commands_;
  RedisLoadOptions options_;
  dataplane::Descriptor epoll_;
  std::vector<Connection> connections_;
  /// A connection's number is here once for each further pipeline that it may send.
  std::deque<std::uint32_t> ready_;
  RedisTraffic traffic_;
  std::optional<KeyPass> pass_;
  Noticed noticed_;
  double began_ = 0;
  double progress_at_ = 0;  // the time of the last correct reply
  bool is_sending_ = false;
  std::uint64_t sent_ = 0;         // pipelines of this run, without repeated ones
  std::uint64_t outstanding_ = 0;  // pipelines
  std::uint32_t transfers_ = 0;    // sends and receives of this poll
  std::string request_;
  std::string error_last_ = "none";
};

}  // namespace annulus::bench
