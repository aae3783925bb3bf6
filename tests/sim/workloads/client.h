// A client of the simulated cluster: the production client with an application on top that draws
// commands, and remembers what it asked and what it was told.
#pragma once

#include <algorithm>
#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "node/simulation/world/network.h"
#include "statemachine/client.h"
#include "tests/history/linearizability.h"
#include "tests/sim/faults/wrong_clocks.h"
#include "tests/sim/workloads/everything_workload.h"
#include "tests/sim/workloads/redis_workload.h"
#include "tests/sim/workloads/workload.h"

namespace annulus::sim {

/// How a client behaves.
enum class ClientKind : std::uint8_t {
  kPipelined,  // many commands outstanding, in several sessions
  kSingle,     // one command at a time
  kImpatient,  // short deadlines: some outcomes stay unknown
  kChurning,   // closes its sessions and opens others
  kCount,
};

/// One command in the run's history.
struct Recorded {
  Operation operation;
  std::uint32_t client = 0;
  bool read_only = false;
  std::uint64_t log = 0;  // its session's, in History::sessions
  std::uint32_t stream = 0;
  std::uint64_t stale_as_of = 0;  // as in statemachine::Completion
  bool was_refused = false;       // Its client has said that it was not sent.
  bool has_completed = false;     // with any status; it has not if its client has crashed
};

/// The commands of one session, by what their headers call them, without reads that may be stale.
/// Numbers are ids of operations.
struct SessionLog {
  std::uint32_t client = 0;
  /// A default client gives sequences to some reads, and none to a write that times out while it is
  /// held. Its writes are therefore found by Completion::write_id, and its reads not at all.
  bool has_write_ids = false;
  std::map<std::uint64_t, std::uint64_t> by_write_id{};
  std::vector<std::uint64_t> writes{};  // in the order they were submitted: from sequence 1 on
  std::vector<std::vector<std::uint64_t>> reads{{}};  // before each write, and after the last

  void add(std::uint64_t id, bool read_only) {
    if (read_only) return reads.back().push_back(id);
    writes.push_back(id);
    reads.emplace_back();
  }
  /// 0: there is none.
  std::uint64_t find(std::uint64_t sequence, std::uint64_t acked_distance, bool read_only) const {
    if (sequence == 0 || sequence > writes.size() + (read_only ? 1 : 0)) return 0;
    if (!read_only) return writes[sequence - 1];
    const std::vector<std::uint64_t>& before = reads[sequence - 1];
    const std::uint64_t number = acked_distance & (statemachine::kNoWriteAwaited - 1u);
    return number < before.size() ? before[number] : 0;
  }
};

/// What all clients did. Ids are indices into `operations` plus one.
struct History {
  std::vector<Recorded> operations;
  std::deque<SessionLog> sessions;
  /// Numbers that appear in written values, "<client.number>": by number less one, the operation.
  std::vector<std::uint64_t> writers;
  std::uint64_t completed = 0;
  std::uint64_t unknown = 0;
  std::uint64_t replies_dropped = 0;
  std::uint64_t refused_by_session = 0;
  std::uint64_t conditions_failed = 0;  // of transactions
  std::uint64_t refused_for_room = 0;   // replies known; parts of groups are not counted
  RedisWorkload::Counts redis;
};

struct SimClientOptions {
  ClientKind kind = ClientKind::kPipelined;
  statemachine::ClientOptions client;
  std::uint32_t index = 0;
  KeySpace space = kCommonKeys;
  bool across = false;          // commands over both partitions
  bool crosses_borders = true;  // with commands that need keys of several partitions at once
  std::uint32_t commands = 0;   // to submit before it rests
  std::uint32_t session_commands_max = 200;  // of a client that closes its sessions
  bool watches = true;
  bool only_writes = false;
  Nanos think_max = kMillisecond;
  std::uint32_t stale_ppm = 0;  // of the reads: they may be stale
  WorkloadOptions workload;
  /// If it is set, most commands are Redis's while `has_redis_level()` is true.
  std::optional<RedisWorkloadOptions> redis;
  std::function<bool()> has_redis_level;
  /// If it is set, the client keeps the time as a proxy does, and its Redis commands carry that.
  WrongClocks* clocks = nullptr;
  /// Not 0: EverythingWorkload draws the commands, for a store with this limit. It needs `redis`.
  std::uint64_t evicting_limit_bytes = 0;
};

class SimClient final : public dataplane::Stage, public statemachine::CompletionSink {
 public:
  SimClient(const SimClientOptions& options, const consensus::Configuration& configuration,
            dataplane::Transport& transport, Rng rng, History& history, Trace& trace);

  dataplane::PollResult poll(Nanos now, std::uint32_t budget) override;
  const char* name() const override { return "client"; }
  void on_completions(std::span<const statemachine::Completion> completions, Nanos now) override;

  /// Everything it wanted was submitted and has ended.
  bool done() const { return submitted_ == options_.commands && outstanding_ == 0; }
  /// It submits at most so many more commands.
  void end_after(std::uint32_t commands) {
    options_.commands = std::min(options_.commands, submitted_ + commands);
  }
  /// It submits one more command than it was going to.
  void add_command() { ++options_.commands; }
  std::uint32_t submitted() const { return submitted_; }
  statemachine::Client& client() { return client_; }
  const SimClientOptions& options() const { return options_; }
  std::string describe() const;

 private:
  static bool is_tick(const Operation& operation);
  struct Session {
    statemachine::SessionHandle handle{};
    std::uint64_t log = 0;   // index in History::sessions
    bool used = false;       // its first command was sent
    std::uint32_t left = 0;  // commands until it is closed
  };

  void open_sessions();
  bool submit_one(Nanos now);
  bool may_submit(const Draw& draw) const;
  Draw draw_any(const std::string& writer);
  void draw_next();
  void retire(Session& session, Nanos now);

  SimClientOptions options_;
  Rng rng_;
  Workload workload_;
  std::optional<RedisWorkload> redis_;
  std::optional<EverythingWorkload> everything_;
  History& history_;
  Trace& trace_;
  statemachine::Client client_;
  std::optional<consensus::ClusterClock> clock_;
  std::vector<Session> sessions_;
  bool has_next_ = false;
  Draw next_;
  std::uint64_t next_writer_ = 0;
  std::size_t next_session_ = 0;
  Nanos submit_at_ = 0;
  std::uint32_t burst_left_ = 0;
  std::uint32_t submitted_ = 0;
  std::uint32_t outstanding_ = 0;
};

}  // namespace annulus::sim
