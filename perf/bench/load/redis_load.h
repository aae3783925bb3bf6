// Load on a Redis port that knows what each key has to hold, also after its server was killed: many
// connections, each with keys of its own and one batch under way. What is answered by an
// error is sent again.
#pragma once

#include <poll.h>

#include <chrono>
#include <cstdint>
#include <functional>
#include <random>
#include <set>
#include <string>
#include <vector>

#include "perf/bench/plot.h"
#include "perf/bench/report.h"
#include "tools/cli/demo/redis_link.h"
#include "tools/cli/process/stopwatch.h"

namespace annulus::bench {

using tools::Stopwatch;

/// What clients noticed of one run. Times are seconds since it began.
struct Noticed {
  struct Answers {
    double at = 0;
    double took = 0;  // since they were due
    std::uint32_t count = 0;
  };
  std::vector<Answers> answers;
  std::uint64_t commands = 0;
  std::uint64_t errors = 0;
  double seconds = 0;

  double per_second() const { return static_cast<double>(commands) / seconds; }
  double per_second(double from, double to) const;
  double longest_gap() const;
  LatencyFigures latency() const;
  /// Commands a second in each whole `step`, with times that are `later`.
  Curve curve(const std::string& name, double step, double later = 0) const;
};

class RedisLoad {
 public:
  static constexpr std::uint32_t kConnections = 64;  // unless the shape names another number
  static constexpr std::uint32_t kBatch = 50;        // unless the traffic names another number
  static constexpr int kPatienceSeconds = 300;       // without an answer

  struct Shape {
    std::uint32_t keys = 0;  // of 8 bytes; this is rounded up to divide among the connections
    std::uint32_t value_bytes = 0;
    std::uint32_t connections = kConnections;
    /// If this is not 0, a batch of writes counts only when a WAIT behind it has confirmed it for
    /// that many replicas of a Redis server.
    std::uint32_t awaited_replicas = 0;
  };
  explicit RedisLoad(const Shape& shape);
  /// Has as many keys as have at least `state_mb` of values.
  RedisLoad(std::uint32_t state_mb, std::uint32_t value_bytes);

  /// Also to a server that was started again: what was under way may have been executed or not.
  /// The connections take the ports in turn.
  Status connect(const std::vector<std::uint16_t>& ports);

  /// Each of these returns once all is answered; reading fails where an answered write is lost.
  annulus::Result<Noticed> write_all();
  annulus::Result<Noticed> read_all();
  annulus::Result<Noticed> read_one();
  /// Reads the keys that were written since version() returned `version`.
  annulus::Result<Noticed> read_since(std::uint64_t version);
  std::uint64_t version() const { return version_last_; }
  /// For a server that is put back to a copy of its files.
  using Versions = std::vector<std::uint64_t>;
  const Versions& acknowledged() const { return acknowledged_; }
  void go_back_to(const Versions& acknowledged) { acknowledged_ = acknowledged; }

  struct Traffic {
    std::uint32_t lower_percent = 50;  // to the lower half of the keys; all are drawn at random
    double rate = 0;                   // commands a second; 0: as many as there can be
    std::uint64_t batches = ~std::uint64_t{0};
    std::function<bool(const Noticed&)> until;  // ends it earlier, after the first answer
    bool cut = false;                           // and then nothing is waited for
    std::uint32_t batch = kBatch;               // commands
  };
  annulus::Result<Noticed> write(const Traffic& traffic) { return run_random(traffic, true); }
  annulus::Result<Noticed> read(const Traffic& traffic) { return run_random(traffic, false); }

 private:
  struct Sent {
    std::uint32_t key = 0;
    std::uint64_t version = 0;  // that it writes; 0: it reads
  };
  struct Connection {
    tools::RedisLink link;
    std::vector<Sent> batch;   // empty: none is under way
    std::vector<Sent> failed;  // of it
    std::size_t answered = 0;
    std::uint32_t uncounted = 0;  // correct replies that `Noticed` does not have yet
    bool awaits_replicas = false;
    double due = 0;
  };
  /// Makes the next batch of a connection, or leaves it empty.
  using Source = std::function<void(std::uint32_t connection, std::vector<Sent>& batch)>;

  annulus::Result<Noticed> sweep(bool writes, std::uint64_t version_from = 0);
  annulus::Result<Noticed> run_random(const Traffic& traffic, bool writes);
  annulus::Result<Noticed> run(const Traffic& plan, const Source& source);
  Status send(Connection& connection);
  Status receive(const Stopwatch& watch, double wait_seconds, Noticed& noticed);
  Status receive(Connection& connection, Noticed& noticed);
  Status on_reply(Connection& connection, const std::string& reply, Noticed& noticed);
  Status check(std::uint32_t key, const std::string& reply);
  bool is_value(const std::string& reply, const Sent& sent);
  void append_value(const Sent& sent, std::string& to) const;

  const Shape shape_;
  const std::uint32_t keys_each_;            // of a connection; even
  std::vector<std::uint64_t> acknowledged_;  // by key: the version
  std::set<std::uint64_t> doubtful_;         // versions that were sent, and not acknowledged
  std::uint64_t version_last_ = 0;
  std::vector<Connection> connections_;
  std::vector<pollfd> waits_;  // one for each connection
  std::string request_;
  std::string expected_;
  std::string error_last_ = "none";
  std::mt19937_64 random_{1};
};

}  // namespace annulus::bench
