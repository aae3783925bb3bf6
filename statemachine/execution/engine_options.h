// The settings of a replica's execution engine (engine.h).
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "consensus/learner/local_reads.h"
#include "consensus/versions.h"
#include "statemachine/execution/sequencer/replicated_limits.h"
#include "statemachine/execution/worker/reply_writer.h"
#include "statemachine/execution/worker/thread_usage.h"
#include "statemachine/partition_map.h"
#include "statemachine/sessions/session_memory.h"

namespace annulus::statemachine {

constexpr std::uint32_t kWorkersMax = 64;

/// What workers execute before it is decided.
enum class Speculate : std::uint8_t {
  kNothing,
  kReads,  // batches without writes
  kEverything,
};

struct EngineOptions {
  // These decide results, and must be the same on all replicas.
  SessionOptions sessions = {};
  std::uint32_t reply_bytes_max = kReplyBytesMax;
  /// From level 2 on. It is at least reply_bytes_max.
  std::uint32_t long_reply_bytes_max = kLongReplyBytesMax;
  /// More than one partition needs Engine::Rings::state. `starts` are indexed by service.
  std::uint32_t partitions = 1;
  std::vector<PartitionStarts> starts = {};
  bool hash_tags = false;  // see OwnedService::use_hash_tags()
  /// The state has one partition, but can be split into consensus::kSlices. That needs
  /// Engine::Rings::state too, and `starts` for the services that take part.
  bool has_slices = false;

  // The others may differ between replicas.
  consensus::NodeId node{};
  std::uint64_t epoch = 0;  // names the values that the replica proposes itself
  consensus::VersionSupport support = {};
  /// The replica proposes a split this long after the members have called for it. Meanwhile idle
  /// proxies hear of the new group, and give their subscriptions to its pub/sub hub.
  Nanos split_delay = 0;
  /// No upgrade is ever ordered, so the engine runs the newest versions from the start.
  bool is_unreplicated = false;
  /// From the clients of its process, or null. It outlives the engine.
  consensus::LocalReads* local_reads = nullptr;
  /// All workers time the calls of services with it, and report costly commands to their clients.
  /// If it is null, they do neither.
  std::shared_ptr<dataplane::Clock> stopwatch = {};
  /// By this, workers leave the time off the CPU out of a command's cost. It may be null.
  ThreadUsage (*read_thread_usage)() = nullptr;
  ReplyWriterOptions replies = {};
  LimitOptions limits = {};
  /// The replica proposes to expire a session that has had no activity for so long.
  Nanos session_idle = 60 * kSecond;
  /// So many values are remembered as executed, for queries. A power of two.
  std::uint32_t recent_values = 4'096;

  std::uint32_t workers = 1;
  std::string execution = "ranges";  // the name of one of the execution_modes()
  Speculate speculate = Speculate::kNothing;
  /// Whether a SpeculationTrial turns speculation off while it lengthens the response time.
  bool speculates_by_trial = false;
  /// How many batches the fastest worker may be ahead of the slowest. A power of two, at least 2.
  /// Each of them holds on to its delivery's buffer.
  std::uint32_t batches_in_flight = 256;
  /// After so many batches the sequencer checks whether key classes should change owners.
  std::uint32_t batches_per_balance = 2'048;

  /// How much a cut may record beyond the size of its commands, such as the values that they copy
  /// between key classes. A class whose records do not fit gets a new image instead.
  std::uint64_t cut_allowance_bytes = 32U << 20U;
  /// How much of a service that is stored as a whole is copied in one turn: under half a
  /// millisecond's work.
  std::uint64_t state_bytes_per_turn = 2U << 20U;
  /// How much such a service prepares for its copy in one turn, while commands are executed.
  std::uint64_t touch_bytes_per_turn = 64U << 10U;
  /// How much of images and tails a worker loads in one turn.
  std::uint64_t install_bytes_per_turn = 512U << 10U;
  /// The least time between two steps of the StateAuditor, which needs Engine::Rings::state. 0
  /// turns it off.
  Nanos audit_period = 0;
};

}  // namespace annulus::statemachine
