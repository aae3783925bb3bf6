// The configuration file: what all nodes of a cluster must agree on, and what concerns the process
// that reads it. Read once, at start-up; every mistake is reported with its line.
#pragma once

#include <algorithm>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "consensus/ring.h"
#include "dataplane/result.h"
#include "dataplane/transport.h"

namespace annulus::tools {

enum class Mode : std::uint8_t {
  kSmr,           // replicated: every command is ordered
  kClientServer,  // not replicated: the first replica serves alone; the baseline of comparisons
};
enum class TransportKind : std::uint8_t { kLocal, kUdp, kDpdk };
/// What an acceptor's promises and votes survive.
enum class Durability : std::uint8_t {
  kMemory,  // nothing: an acceptor that is started again is admitted as a new one
  kDisk,    // its end and the loss of power: they are on disk before anybody hears of them
};
enum class NodeKind : std::uint8_t { kAcceptor, kReplica, kProxy };

const char* to_string(Mode mode);
const char* to_string(TransportKind kind);
const char* to_string(Durability durability);
const char* to_string(NodeKind kind);
/// "an acceptor", "a replica".
std::string with_article(NodeKind kind);
const char* to_string(consensus::Dissemination dissemination);

/// Sizes of windows, logs and tables: everything that memory is reserved for at start.
struct Limits {
  std::uint32_t window = 256;               // instances proposed and not yet decided
  std::uint32_t retain = 2'048;             // decided instances kept for those who missed them,
  std::uint32_t retain_mb = 128;            // as long as their values take no more than this
  std::uint32_t value_bytes = 65'536;       // the largest batch, in bytes
  std::uint32_t sessions = 131'072;         // client sessions open at once
  std::uint32_t session_memory_mb = 1'024;  // their windows and the replies kept for them
};

/// Instances that a learner may hold undelivered. The coordinator stops proposing beyond it, and
/// whoever is further behind finds the rest in the acceptors' log.
inline std::uint32_t learner_window(const Limits& limits) {
  return std::min(4 * limits.window, limits.retain);
}

/// One replicated service. Its id is its place in the list, from 1.
struct ServiceConfig {
  std::string name;               // see service_names()
  std::uint32_t memory_mb = 512;  // state it may hold, in segments
  // Commands that are refused instead of executed, for they end whoever executes them; as
  // command_name() has them.
  std::vector<std::string> skip = {};
  // Of a service with ordered keys: the first key of each partition but the first. Empty: they have
  // as many key classes each.
  std::vector<std::uint64_t> partitions_begin = {};
  std::string maxmemory_policy = {};  // of "kv"; empty means noeviction
};

/// How a DPDK port is set up. What is not set takes its default from dataplane::DpdkConfig.
struct DpdkOptions {
  std::optional<bool> hugepages = {};  // by default, for physical devices only
  std::optional<std::uint32_t> memory_mib = {};
  std::optional<std::uint32_t> link_wait_ms = {};
  std::optional<std::uint32_t> rx_queue_frames = {};
  std::optional<std::uint32_t> tx_queue_frames = {};
  std::optional<std::uint32_t> rx_queues = {};
  std::optional<std::uint32_t> vlan = {};
  std::vector<std::string> routers = {};  // as in "10.0.1.1/24", one for each subnet
  bool operator==(const DpdkOptions&) const = default;
};

/// TLS on a proxy's Redis port. These are paths of PEM files, which are reloaded when they change.
struct TlsOptions {
  std::string cert_file = {};  // empty: no TLS
  std::string key_file = {};
  std::string client_ca_file = {};  // if set, clients need a certificate that it has signed
};

/// A proxy's Sentinel port.
struct SentinelConfig {
  dataplane::Endpoint listen = {};  // Port 0 means that there is none.
  std::string password_file = {};
  std::string announce_host =
      {};  // If it is empty, clients are told the address of the Redis port.
};

struct NodeConfig {
  NodeKind kind{};
  consensus::NodeId id{};
  std::string name;
  dataplane::Endpoint address;
  consensus::PartitionMask partitions = consensus::kAllPartitions;  // replicas only
  dataplane::Endpoint listen;                                       // proxies only: Redis clients
  bool joins = false;  // acceptors and replicas: none of those that the cluster was created with
  // With durability disk: where an acceptor has its log, and how much of that disk the log takes
  // at start; where a replica keeps its newest state ("": it keeps none, and no log is trimmed).
  std::string directory;
  std::uint32_t log_mb = 1'024;
  // The dpdk transport uses this device and these extra EAL arguments. A node that is listed by a
  // server has that server's `device`, `eal` and `dpdk`.
  std::string device;
  std::vector<std::string> eal;
  // Proxies only: the file with the password of their clients; "": see password.h.
  std::string password_file = {};
  DpdkOptions dpdk = {};
  // Proxies only: how long a command may wait for its reply.
  std::uint32_t command_deadline_ms = 5'000;
  TlsOptions tls = {};  // proxies only
  // Replicas only: a checkpoint follows at most so many MiB of commands, which a restart replays.
  std::uint32_t replay_mb = 64;
  // Replicas only: the rate at which it gives its state to others, in millions of bytes.
  std::uint32_t transfer_mb_per_second = 250;
  // Proxies only: commands are not refused while the proxy cannot get them ordered.
  bool wait_while_unready = false;
  SentinelConfig sentinel = {};  // proxies only
  // Proxies only: the default user has all rights and this proxy's password, whatever is stored.
  bool override_default_user = false;
  // Proxies only: stored users log in and read stale data while the users cannot be read.
  bool trust_stale_users = false;
  // Proxies only: the limit of Redis clients, and how long one may be idle (0 is no limit).
  std::uint32_t maxclients = 10'000;
  std::uint32_t timeout_seconds = 0;
  // The group in which a replica begins, in a cluster that has `hash_tags` and no `partitions`.
  std::uint32_t founding_group = 1;
  // Replicas only: it is no member, and copies the group that has this partition.
  bool standby = false;
  std::uint32_t standby_partition = 0;
};

/// Nodes that run in one process and, with the dpdk transport, share one port.
struct ServerConfig {
  std::string name;
  std::vector<std::string> nodes;  // by name
  std::string host = {};           // It is empty if the server's table lists its nodes.
  std::string directory = {};      // It is empty in that case, too.
  /// The address of its Redis port, which a standby opens only after a promotion; 0 if unknown.
  std::uint32_t client_address = 0;
};

/// The same in every process of a cluster; its fingerprint travels in Phase 1.
struct ClusterConfig {
  std::uint64_t id = 0;
  Mode mode = Mode::kSmr;
  Durability durability = Durability::kMemory;
  TransportKind transport = TransportKind::kUdp;
  consensus::Dissemination dissemination = consensus::Dissemination::kMulticast;
  dataplane::Endpoint group;  // set iff dissemination is multicast
  std::uint32_t mtu = 1'500;
  Limits limits;
  std::vector<ServiceConfig> services;
  std::vector<NodeConfig> nodes;  // acceptors, then replicas, then proxies; each in file order
  std::uint32_t partitions = 1;   // in which the services' state is divided among the replicas
  std::vector<ServerConfig> servers = {};
  /// The file with the secret that authenticates all packets; "" if there is none. This and
  /// `encrypt` may differ between processes.
  std::string secret_file = {};
  bool encrypt = true;  // It has no effect without a secret.
  /// The master name by which clients ask the Sentinel ports for a proxy.
  std::string sentinel_name = "annulus";
  bool sentinel_spread = false;        // Each Sentinel port prefers its own proxy.
  bool sentinel_replica_role = false;  // The proxies other than the master report that role.
  /// Keys with the same hash tag share a key class, and so a worker. Partitions imply that.
  bool hash_tags = false;
  /// The server or acceptor that coordinates whenever it can. If it is empty, the master's does.
  std::string preferred_coordinator = {};
  // Whether a transaction with a script may span groups, in a cluster that has `partitions`.
  bool scripts_across_groups = true;
  // These are not among `nodes` and `servers`; see node/config/standbys.h.
  std::vector<NodeConfig> standbys = {};
  std::vector<ServerConfig> standby_servers = {};

  /// Only then does `hash_tags` change what is stored and sent.
  bool has_tags_without_partitions() const { return hash_tags && partitions == 1; }
  std::uint32_t count(NodeKind kind) const;
  const NodeConfig* find(const std::string& name) const;
  const ServerConfig* find_server(const std::string& name) const;
  /// The server that lists the node; null if none does.
  const ServerConfig* server_of(const std::string& node) const;
  /// Whether `preferred_coordinator` names this acceptor or its server.
  bool prefers(const NodeConfig& acceptor) const;
  /// The nodes' names, for messages: "acceptor1, acceptor2, replica1".
  std::string names() const;
};

/// The keys of [cores] are these stages of all nodes, or one node's: "replica1.worker".
/// The last four exist only where they are named.
constexpr const char* kCoreRoles[] = {"acceptor", "learner",   "worker",   "proxy", "client",
                                      "storage",  "transport", "receiver", "sender"};

/// The most sender stages of a server.
constexpr std::uint32_t kSenderStagesMax = 8;

/// A DPDK port serves this many beside an acceptor and a replica.
constexpr std::uint32_t kProxyThreadsMax = 12;

/// May differ between processes.
struct ProcessConfig {
  /// Role to CPU list ("2-5,9") or "auto"; roles not named are "auto".
  std::map<std::string, std::string> cores;
  std::string idle = "auto";    // spin, yield, sleep; or auto: chosen from the core plan
  std::string runtime = "";     // directory of the telemetry sockets; "" is chosen from $TMPDIR
  dataplane::Endpoint metrics;  // Prometheus text over HTTP; port 0 is none
  /// How the workers of a replica share the commands: see statemachine::execution_modes().
  std::string execution = "ranges";
  /// One of recovery_mode_names().
  std::string recovery = "ranges";
  /// Idle workers execute commands before they are decided.
  bool speculation = true;
  bool compress = false;  // batches, where that pays, by proxies and clients
  /// How proxies and clients have commands executed that only read: "ordered", or "index", which is
  /// statemachine::Reads::kIndex. "lease" is the same as "index", unless uses_lease() is true.
  std::string reads = "index";
  /// Replicas verify their state in the background and compare its hash with each other.
  bool verify_state = true;
  /// Whether `speculation` includes writes: "on", "off", or "auto", which is on where ordering
  /// waits for a disk. Except with "on", a replica suspends speculation while that is faster.
  std::string speculate_writes = "auto";
  /// The most commands that a proxy or client puts into one batch.
  std::uint32_t batch_commands = 256;
  /// The threads of each proxy. Each needs memory and a UDP port, so the number is chosen
  /// automatically only on request. In an embedded Cluster each counts as one of its clients.
  std::uint32_t proxy_threads = 1;
  /// The workers of a replica for which `cores` names no CPUs. No file sets this.
  std::uint32_t automatic_workers = 1;
  /// The file says proxy_threads = "auto", so a server sets `proxy_threads` when it starts.
  bool automatic_proxy_threads = false;
  /// The sender stages of a server for which `cores` says "auto". No file sets this.
  std::uint32_t automatic_senders = 1;
  /// The operator vouches that this machine is never halted together with its clocks.
  bool clocks_never_stop = false;
  /// Servers may run without a secret, and proxies without a password, on any address.
  bool trusted_network = false;
  /// Whether every replica answers short writes and every acceptor votes at once, so that the first
  /// answer wins: "on", "off", or "auto", which is on where each stage has a CPU of its own.
  std::string race = "auto";
  /// A server sets this when it starts. No file sets it.
  bool has_cpu_for_each_stage = false;
  /// The receive queues of a DPDK port for which the file names no `rx_queues`. No file sets this.
  std::uint32_t automatic_rx_queues = 1;

  bool races() const { return race == "on" || (race == "auto" && has_cpu_for_each_stage); }
  /// Whether the replicas of a server read by its acceptor's lease.
  bool uses_lease() const { return reads == "lease" && clocks_never_stop; }
};

/// The values of ProcessConfig::recovery, and those of speculate_writes, which `race` has too.
const std::vector<std::string>& recovery_mode_names();
const std::vector<std::string>& speculate_writes_names();

struct Config {
  std::string path;
  ClusterConfig cluster;
  ProcessConfig process;
  std::vector<std::string> warnings;    // allowed, but hardly meant
  bool has_default_durability = false;  // The file does not name its `durability`.
};

/// Which services a file may name: those that this program has, or, for whoever only talks to the
/// nodes, any. Then a file that names none has none.
enum class ServiceNames : std::uint8_t { kOffered, kAny };

/// Reads and validates a file. The error lists every mistake, each as `file:line: what; how to
/// mend it`.
Result<Config> load_config(const std::string& path, ServiceNames names = ServiceNames::kOffered);
/// As load_config, for text; `path` appears in messages only.
Result<Config> parse_config(const std::string& text, const std::string& path,
                            ServiceNames names = ServiceNames::kOffered);

/// The effective configuration as a file that load_config accepts.
std::string to_toml(const Config& config);

/// Hash of what must be equal in every acceptor and replica, but for the members, which change.
consensus::SettingsFingerprint fingerprint(const ClusterConfig& cluster);

/// The same for people to compare, with the members that the cluster is created with: a line each,
/// as "[limits] window = 256". At most consensus::kSettingsBytesMax, for nodes tell it each other.
std::string shared_settings(const ClusterConfig& cluster);
/// Leaves out of such text the `memory_mb` of the services whose results do not depend on it.
std::string without_memory(std::string_view settings);
/// What the lines of `theirs` say otherwise than `ours`, as "[limits] window is 512 there, and 256
/// here"; empty if nothing. The members do not count once they have changed.
std::string settings_apart(std::string_view ours, std::string_view theirs, bool members_count);

/// The members that the cluster is created with: what the roles start from.
consensus::Configuration ring_configuration(const ClusterConfig& cluster);
/// The same for a client, which has no part in it: every acceptor of the file may be one by now.
/// Of epoch 0, so that whoever answers tells who the members are.
consensus::Configuration client_configuration(const ClusterConfig& cluster);

/// The name among `known` that is fewest edits away from `word`, or "" when none is near.
std::string nearest_name(const std::string& word, const std::vector<std::string>& known);

}  // namespace annulus::tools
