// The configuration of a simulated cluster and of its load, which a seed or a test decides.
#pragma once

#include <array>
#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "consensus/membership/membership.h"
#include "node/simulation/world/disk.h"
#include "node/simulation/world/rng.h"
#include "statemachine/client.h"
#include "statemachine/execution/engine.h"
#include "statemachine/partition_map.h"
#include "tests/history/model.h"
#include "tests/sim/world/node_transport.h"

namespace annulus::sim {

constexpr std::uint32_t kReplyBytesMax = 128 * 1024;
constexpr std::uint32_t kLongReplyBytesMax = 4U << 20U;
constexpr std::uint64_t kCluster = 0x5eed;
/// The only counter that measures the real machine, and so differs from run to run.
constexpr const char* kHostCycles = "node.upkeep_cycles";
constexpr consensus::NodeId acceptor_id(std::uint32_t index) {
  return consensus::NodeId{1 + index};
}
constexpr consensus::NodeId learner_id(std::uint32_t index) {
  return consensus::NodeId{101 + index};
}

/// The entity service of ClusterPlan::has_gateways. cluster/gateways.cc defines it.
constexpr std::uint8_t kOrderService = 3;
std::unique_ptr<statemachine::OwnedService> make_order_service(std::uint64_t limit_bytes);

/// Four partitions with two replicas each.
constexpr std::size_t kReplicasMax = 8;

/// The settings in which replicas differ. None of them may change a result.
struct EnginePlan {
  std::uint32_t workers = 1;
  std::string execution = "ranges";
  statemachine::Speculate speculate{};
  std::uint32_t batches_in_flight = 8;
  std::string recovery = "ranges";
  std::uint64_t cut_bytes = 64U << 10U;
  std::uint64_t replay_cuts = 1;  // A small state waits for so many times cut_bytes.
  std::uint64_t cut_allowance_bytes = 32U << 20U;
  std::uint64_t install_bytes_per_turn = 64U << 10U;
  std::string describe() const;
};

/// What a seed decides about the cluster itself.
struct ClusterPlan {
  std::uint32_t acceptors = 3;
  std::vector<consensus::PartitionMask> learners;
  std::array<EnginePlan, kReplicasMax> engines;  // by learner
  consensus::Dissemination dissemination{};
  /// Acceptor i feeds replica i, and every other client has the address of a replica. They still
  /// fail and lose the network one by one, which is harder than a real server makes it.
  bool has_servers = false;
  /// A bit for each index of an acceptor and of a replica that races. Servers decide that alone.
  std::uint32_t racers = 0;
  bool has_leases = false;  // The replicas of servers use their acceptors' leases.
  Links links = Links::kNone;
  bool secret = false;  // and with it an intruder; only with links
  bool encrypt = false;
  std::uint32_t packet_bytes_max = 1'252;  // the MTU less the IPv4 and UDP headers
  std::uint32_t frame_bytes_max = 1'252;   // as the roles see it; without links, that of a packet
  HostQuality host;                        // of most hosts
  std::uint32_t slow_megabits_per_second = 0;  // of one host in ten
  std::uint32_t value_bytes_max = 32'768;
  std::uint32_t long_ppm = 0;       // commands that fit no value
  std::uint32_t compress_from = 0;  // bytes of a batch; 0: none is compressed
  statemachine::Reads reads{};      // how clients read
  std::uint32_t stale_ppm = 0;      // reads that may be stale
  Nanos audit_period = 0;           // replicas verify and compare their states; 0: they do not
  std::uint32_t window = 64;
  std::uint32_t learner_window = 256;
  std::uint32_t retain = 4'096;
  std::uint64_t retain_bytes = 128u << 20;
  std::uint32_t ring_capacity = 16;  // between learner and worker
  LinkQuality base;                  // every link starts from this
  bool split_payloads = false;
  Nanos session_idle = 3'600 * kSecond;
  bool changes = false;  // an operator adds and takes out members; one more acceptor waits for that
  bool foreign = false;  // a node of another wire version speaks
  bool durable = false;  // acceptors have disks
  bool crowded = false;  // few segments hold all, and fill; replies and sessions have little memory
  history::Limits limits{256u << 20, 64u << 20};  // of both services
  bool limits_differ =
      false;  // each start of a replica has another local limit, of up to twice that
  statemachine::SessionOptions sessions{256, 1u << 20, 256};
  std::uint32_t reply_bytes_max = kReplyBytesMax;
  bool checkpoints = false;           // replicas have disks
  bool faulty_checkpoints = false;    // on those, some writes fail and some reads are wrong
  std::uint32_t log_blocks = 32'768;  // of each acceptor's disk: never goes round
  DiskQuality disk;
  std::uint32_t disk_depth = 4;
  std::uint32_t damaged = 0;  // the one acceptor whose disk may be damaged
  std::uint32_t small = ~0u;  // the one whose disk will be full, if any
  std::uint32_t small_blocks = 0;
  /// By service, where its partitions begin, if the services know of them; else empty.
  std::vector<statemachine::PartitionStarts> starts;
  /// Not 0: the last four replicas begin with the last two partitions. From this time on an
  /// operator wants the last one moved, so that they hold what `learners` says.
  Nanos moves_at = 0;
  /// Not 0: from this time on, and after any move, an operator wants the groups of the last two
  /// partitions merged.
  Nanos merges_at = 0;
  bool merges_upwards = false;  // The replicas of the last partition are the takers.
  /// The cluster is founded with one partition, and its groups are split off from the last one
  /// down.
  bool has_slices = false;
  bool changes_tag_rules = false;           // It needs slices; see tag_operator.h.
  bool has_gateways = false;                // See cluster/gateways.h.
  std::uint64_t orders_limit = 64U << 20U;  // of the gateways' service
  /// Not 0: nodes run two releases, and from this time on an operator wants the level raised.
  Nanos upgrades_at = 0;
  /// A cluster below the oldest served level stands for one that starts with old data.
  std::uint16_t founding_level = consensus::kOldestServedLevel;
  bool is_founded_upgraded = false;  // All nodes have the next release from the start.
  bool has_next_release() const { return upgrades_at != 0; }
  /// Replicas are cut off together with a deposed coordinator, while clients read by index.
  bool strands_replicas = false;
  /// Clients keep the order of their streams like proxies, and most have a local replica.
  bool has_ordered_streams = false;
  /// The clients name no streams, as programs do by default. If neither this nor the field above is
  /// set, they have ClientOptions::reorders_reads, as the background jobs of a proxy do.
  bool has_default_clients = false;
  /// Replicas report some commands as costly, and clients admit commands by their cost.
  bool has_costs = false;
  bool has_redis = false;         // Most commands are Redis's; see redis_workload.h.
  bool has_long_replies = false;  // Clients fetch them. Only with `has_redis`.
  /// All features are in use at once; see everything_workload.h. Every replica has all keys.
  bool has_everything = false;
  /// Redis commands meet the memory limit. The model does not know what collections weigh, so
  /// replies are not judged, but only the states of the replicas.
  bool redis_fills_store() const {
    return has_redis && !has_everything && limits.kv < ClusterPlan{}.limits.kv;
  }
  /// Only the states show these events. Their hub depends on the partitions that a replica holds.
  bool has_events() const { return redis_fills_store() && moves_at == 0 && merges_at == 0; }
  std::uint32_t longest_reply_bytes() const {
    return has_long_replies ? kLongReplyBytesMax : reply_bytes_max;
  }
  /// Whether the acceptor and the replica with this index share a feed.
  bool races(std::uint32_t index) const { return (racers >> index & 1U) != 0; }
  bool has_feed(std::size_t index) const {
    return has_servers && index < acceptors && index < learners.size();
  }
  consensus::GroupMerge merge() const;
  bool divided() const { return !starts.empty(); }
  std::uint32_t partitions() const {
    return divided() ? static_cast<std::uint32_t>(starts[history::kKvService].size()) : 1;
  }
  /// What the learner holds when the cluster starts.
  consensus::PartitionMask first_held(std::size_t learner) const;
  /// Values are for some partitions only, and services, which do not know of these, execute them.
  bool partitioned() const { return !divided() && learners[0] != consensus::kAllPartitions; }
  /// For one client, or for whoever judges; null if the state is not divided.
  std::shared_ptr<statemachine::PartitionMap> make_map() const;
  /// What a client needs to declare the key classes of its commands.
  std::shared_ptr<const statemachine::RoutingServices> make_routing() const;
  std::string describe_network() const;
  std::string describe() const;
};
ClusterPlan draw_plan(Rng& rng);
ClusterPlan draw_everything_plan(Rng& rng);
ClusterPlan draw_tags_plan(Rng& rng);
ClusterPlan draw_gateways_plan(Rng& rng);

struct LoadPlan {
  std::uint32_t commands = 0;  // in all, over all clients
  std::uint32_t clients = 4;
  std::uint32_t raw_values = 0;  // in all, over all raw clients
  Nanos duration = 0;            // over which the load is spread
  bool only_writes = false;      // Every client sends one write at a time, and waits for its reply.
};

}  // namespace annulus::sim
