// Reads and validates the configuration file: load_config and parse_config of config.h.
#include "node/config.h"

#include <strings.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <bit>
#include <cerrno>
#include <format>
#include <fstream>
#include <set>
#include <sstream>

#include "consensus/standby/standby_feed.h"
#include "consensus/wire/messages.h"
#include "dataplane/core_map.h"
#include "dataplane/hosts/host_id.h"
#include "node/assembly/guards/running_call.h"
#include "node/assembly/server.h"
#include "node/config/config_warnings.h"
#include "node/config/initial_members.h"
#include "node/config/partitions.h"
#include "node/config/program_name.h"
#include "node/config/secret_file.h"
#include "node/config/sentinel_keys.h"
#include "node/config/server_tables.h"
#include "node/config/short_servers.h"
#include "node/config/standbys.h"
#include "node/config/toml_limits.h"
#include "node/config/toml_reader.h"
#include "node/services.h"
#include "services/kv/eviction/eviction_rule.h"
#include "statemachine/execution/parallelizers/parallelizer.h"
#include "statemachine/sessions/session_floors.h"

namespace annulus::tools {
namespace {

using consensus::NodeId;
using dataplane::Endpoint;

const std::vector<std::string> kWaysToRead = {"ordered", "index", "lease"};
const std::vector<std::string> kIdlePolicies = {"auto", "spin", "yield", "sleep", "doze"};
constexpr std::uint64_t kPartitionLast = 63;
constexpr std::size_t kTablesMax = 1'024;  // of one kind

std::string in_marks(const std::string& text, char mark = '\'') { return mark + text + mark; }

/// Returns whether an address of proxy `a` is in use by proxy `b`. Proxies of different machines
/// may all listen on their own loopback or wildcard address.
bool is_listened_at(const Endpoint& address, const NodeConfig& a, const NodeConfig& b) {
  if (address.port == 0 || (address != b.listen && address != b.sentinel.listen)) return false;
  const auto loopback = [](const Endpoint& endpoint) {
    return dataplane::is_loopback(endpoint.address);
  };
  const bool one_machine =
      a.address.address == b.address.address || (loopback(a.address) && loopback(b.address));
  return one_machine || (!dataplane::is_wildcard(address.address) && !loopback(address));
}

/// Reads one file's tables into a Config. Order of the calls is the order of the file's sections.
class Loader {
 public:
  Loader(const toml::table& root, Config& config, ServiceNames names)
      : mistakes_(config.path),
        root_(mistakes_, &root, "the file"),
        config_(config),
        names_(names) {}

  Status load() {
    if (!has_few_tables()) return Error{mistakes_.text()};
    cluster();
    limits();
    services();
    short_servers_.read(root_);
    nodes("acceptors", NodeKind::kAcceptor);
    nodes("replicas", NodeKind::kReplica);
    nodes("proxies", NodeKind::kProxy);
    read_servers(mistakes_, short_servers_.server_tables(), node_tables_, config_.cluster);
    short_servers_.set_hosts(config_.cluster.servers);
    process();
    root_.finish();
    for (const std::string& each : set_standbys_apart(config_.cluster))
      mistakes_.note(nullptr, each);
    if (short_servers_.is_complete()) whole();
    if (!mistakes_.none()) return Error{mistakes_.text()};
    for (const std::string& warning : config_warnings(config_.cluster, config_.process, unnamed_)) {
      config_.warnings.push_back(config_.path + ": " + warning);
    }
    return {};
  }

 private:
  /// Each table is compared with all others, so a file with too many is refused before that.
  bool has_few_tables() {
    const toml::table& root = *root_.node()->as_table();
    for (const char* key : {"acceptors", "replicas", "proxies", "servers"}) {
      const toml::array* const tables = root[key].as_array();
      if (tables == nullptr) continue;
      const auto with_host = std::ranges::count_if(
          *tables, [](const toml::node& each) { return bool{each.at_path("host")}; });
      if (with_host > consensus::kLearnersMax + consensus::kStandbysMax) {
        mistakes_.note(
            nullptr, std::format("{} [[{}]] with a 'host'; at most {}, and {} standbys", with_host,
                                 key, consensus::kLearnersMax, consensus::kStandbysMax));
      } else if (tables->size() > kTablesMax) {
        mistakes_.note(nullptr,
                       std::format("{} [[{}]]; at most {}", tables->size(), key, kTablesMax));
      }
    }
    return mistakes_.none();
  }

  template <typename Enum>
  void choose(TomlReader& reader, const char* key, std::size_t count, Enum& out) {
    std::vector<std::string> names;
    for (std::size_t i = 0; i < count; ++i) names.emplace_back(to_string(static_cast<Enum>(i)));
    auto index = static_cast<std::size_t>(out);
    reader.choice(key, names, index);
    out = static_cast<Enum>(index);
  }

  void cluster() {
    ClusterConfig& out = config_.cluster;
    TomlReader reader(mistakes_, root_.table("cluster"), "[cluster]");
    reader.require("id", "0x5ca1ab1e0ddba11 (any random number; equal on all nodes)");
    reader.number("id", 1, INT64_MAX, out.id);
    choose(reader, "mode", 2, out.mode);
    choose(reader, "transport", 3, out.transport);
    choose(reader, "dissemination", 3, out.dissemination);
    reader.number("mtu", dataplane::kMtuMin, dataplane::kMtuMax, out.mtu);
    choose(reader, "durability", 2, out.durability);
    config_.has_default_durability = !reader.has("durability");
    reader.number("partitions", 1, statemachine::kPartitionsMax, out.partitions);
    if (out.partitions > 1 && out.mode == Mode::kClientServer) {
      reader.note("partitions",
                  "'partitions' has no meaning with mode = \"client-server\", where one replica "
                  "serves alone; remove it");
    }
    key_placement(reader);
    const bool multicast =
        out.mode == Mode::kSmr && out.dissemination == consensus::Dissemination::kMulticast;
    reader.endpoint("group", out.group);
    if (multicast) reader.require("group", "\"239.10.0.1:4100\"");
    if (reader.has("group") && out.group.port != 0 && !out.group.multicast()) {
      reader.note("group", dataplane::to_string(out.group) +
                               " is not a multicast address; choose one in 239.0.0.0/8, or "
                               "dissemination = \"fanout\"");
    }
    if (reader.has("group") && !multicast) {
      reader.note("group",
                  "'group' has no meaning without dissemination = \"multicast\"; remove "
                  "it");
    }
    secret(reader);
    reader.text("preferred_coordinator", out.preferred_coordinator);
    read_sentinel_policy(reader, out);
    reader.text("sentinel_name", out.sentinel_name);
    if (!is_plain_name(out.sentinel_name)) {
      reader.note("sentinel_name",
                  "'sentinel_name' must have 1 to 64 letters, digits, '-' and '_', such as "
                  "\"mymaster\"");
    }
    reader.finish();
  }

  void key_placement(TomlReader& reader) {
    ClusterConfig& out = config_.cluster;
    reader.boolean("scripts_across_groups", out.scripts_across_groups);
    if (reader.has("scripts_across_groups") && out.scripts_across_groups && out.partitions == 1) {
      reader.note(
          "scripts_across_groups",
          "'scripts_across_groups' can be true only in a cluster with 'partitions'; remove it");
    }
    out.hash_tags = out.partitions > 1;
    reader.boolean("hash_tags", out.hash_tags);
    if (out.hash_tags || out.partitions == 1) return;
    reader.note("hash_tags",
                "'hash_tags' in [cluster] is false, but a cluster with partitions always places "
                "keys by their hash tags; remove it");
  }

  void secret(TomlReader& reader) {
    ClusterConfig& out = config_.cluster;
    reader.text("secret_file", out.secret_file);
    reader.boolean("encrypt", out.encrypt);
    if (!out.secret_file.empty()) {
      out.secret_file = resolve_secret_path(config_.path, out.secret_file);
    } else if (reader.has("secret_file")) {
      reader.note("secret_file",
                  "'secret_file' in [cluster] names no file; name one, or remove it");
    } else if (reader.has("encrypt") && out.encrypt) {
      reader.note("encrypt", "'encrypt' in [cluster] needs a 'secret_file'; create one with `" +
                                 program_name() + " keygen FILE`");
    }
  }

  void limits() {
    Limits& out = config_.cluster.limits;
    TomlReader reader(mistakes_, root_.table("limits"), "[limits]");
    reader.number("window", 1, consensus::kUndecidedMax / 2, out.window);
    reader.number("retain", consensus::kUndecidedMax, 1u << 20, out.retain);
    reader.number("retain_mb", 1, 1u << 20, out.retain_mb);
    // A value travels in a limited number of frames.
    const std::uint32_t value_bytes_max =
        consensus::kFragmentsMax *
        consensus::fragment_bytes(config_.cluster.mtu - dataplane::kIpUdpHeaderBytes);
    reader.number("value_bytes", 1'024, value_bytes_max, out.value_bytes);
    reader.number("sessions", 1, statemachine::kSessionSlotsMax, out.sessions);
    reader.number("session_memory_mb", 1, 4'096, out.session_memory_mb);
    for (const char* key : {"window", "retain"}) {
      const std::uint32_t value = key == std::string("window") ? out.window : out.retain;
      if (std::has_single_bit(value)) continue;
      reader.note(key, in_marks(key) + " in [limits] is " + std::to_string(value) +
                           "; it must be a power of two, such as " +
                           std::to_string(std::bit_ceil(value)));
    }
    const std::uint64_t in_flight = std::uint64_t{out.window} * out.value_bytes;
    const std::uint64_t least = (2 * in_flight + (1u << 20) - 1) >> 20;
    if (out.retain_mb < least) {
      reader.note("retain_mb", "'retain_mb' in [limits] is " + std::to_string(out.retain_mb) +
                                   "; it must be at least " + std::to_string(least) +
                                   ", twice what 'window' values of 'value_bytes' take");
    }
    reader.finish();
  }

  void services() {
    const std::vector<const toml::table*> tables = root_.tables("services");
    std::set<std::string> seen;
    for (const toml::table* table : tables) {
      TomlReader reader(mistakes_, table, "[[services]]");
      ServiceConfig service;
      reader.require("name", in_marks(service_names().front(), '"').c_str());
      if (names_ == ServiceNames::kAny) {
        reader.text("name", service.name);
      } else {
        std::vector<std::string> known;
        for (const ServiceMaker& maker : offered_services()) known.push_back(maker.name);
        std::size_t which = known.size();
        reader.choice("name", known, which, /*is_exact=*/true);
        if (which < known.size()) service.name = known[which];
      }
      // More than the key-value store's directory can name.
      const bool kv = service.name == "kv";
      const ServiceMaker* const offered = find_service(service.name);
      const bool has_entities = offered != nullptr && offered->has_entities;
      reader.number("memory_mb", 1, kv || has_entities ? 1u << 17 : 1u << 20, service.memory_mb);
      if (kv) {
        const auto& policies = statemachine::kv::kEvictionPolicyNames;
        std::size_t policy = 0;
        reader.choice("maxmemory_policy", {policies.begin(), policies.end()}, policy);
        if (policy != 0) service.maxmemory_policy = policies[policy];
      }
      reader.texts("skip", service.skip);
      for (const std::string& command : service.skip) {
        if (Status named = check_command_name(command); !named) {
          reader.note("skip", named.error().message);
        }
      }
      partitions_begin(reader, service);
      if (!service.name.empty() && !seen.insert(service.name).second) {
        reader.note("name", "service " + in_marks(service.name) + " is listed twice");
      }
      reader.finish();
      config_.cluster.services.push_back(service);
    }
    if (tables.empty() && names_ == ServiceNames::kOffered) {
      for (const std::string& name : service_names()) config_.cluster.services.push_back({name});
    }
  }

  void partitions_begin(TomlReader& reader, ServiceConfig& service) {
    std::vector<std::uint64_t>& begin = service.partitions_begin;
    if (!reader.numbers("partitions_begin", INT64_MAX, begin)) return;
    const std::uint32_t wanted = config_.cluster.partitions - 1;
    const std::string where = "'partitions_begin' of service " + in_marks(service.name);
    const bool known = find_service(service.name) != nullptr;
    if (known && !has_ordered_keys(service.name)) {
      reader.note("partitions_begin",
                  where + ": its keys are not ordered, so partitions have no first key; remove it");
    } else if (begin.size() != wanted || !std::ranges::is_sorted(begin, std::less_equal<>())) {
      reader.note("partitions_begin",
                  where + " lists " + std::to_string(begin.size()) + " keys; it must be " +
                      std::to_string(wanted) +
                      ", ascending: the first key of each partition but the first one");
    }
  }

  void nodes(const char* key, NodeKind kind) {
    std::vector<const toml::table*> tables = root_.tables(key);
    std::ranges::copy(short_servers_.node_tables(kind), std::back_inserter(tables));
    for (const toml::table* table : tables) {
      const std::string where =
          "[[" + std::string(mistakes_.is_made(table) ? "servers" : key) + "]]";
      TomlReader reader(mistakes_, table, where);
      NodeConfig node;
      node.kind = kind;
      node.name = std::string(to_string(kind)) + std::to_string(count(kind) + 1);
      reader.text("name", node.name);
      if (!reader.has("name")) unnamed_.push_back(node.name);
      if (!is_plain_name(node.name)) {
        reader.note("name", in_marks(node.name) +
                                " is not a node name: use letters, digits, '-' and '_'; it becomes "
                                "part of file names");
      }
      std::uint32_t id = 0;
      reader.require("id", std::to_string(node_tables_.size() + 1).c_str());
      reader.number("id", 1, consensus::kFirstAssignedId - 1, id);
      node.id = NodeId{id};
      reader.require("address", example_address(kind).c_str());
      reader.endpoint("address", node.address);
      const std::uint32_t address = node.address.address;
      if (node.address.port != 0 && (address == 0 || address >> 28 >= 0xe)) {
        reader.note("address", "'address' in " + where + " is " +
                                   dataplane::to_string(node.address) +
                                   "; write the address at which the other nodes reach its "
                                   "machine, not 0.0.0.0 or a multicast or broadcast address");
      }
      if (dataplane::is_ipv6(address)) {
        reader.note("address",
                    dataplane::host_text(address) +
                        " is an IPv6 address, which only the Redis, Sentinel and metrics ports "
                        "take; give the node an IPv4 address or a host name");
      }
      if (kind == NodeKind::kReplica) partitions(reader, node);
      if (kind == NodeKind::kProxy) {
        reader.require("listen", "\"127.0.0.1:6379\"");
        reader.endpoint("listen", node.listen);
        reader.text("password_file", node.password_file);
        tls(reader, node.tls);
        reader.number("command_deadline_ms", 100, 600'000, node.command_deadline_ms);
        reader.boolean("wait_while_unready", node.wait_while_unready);
        reader.boolean("override_default_user", node.override_default_user);
        reader.boolean("trust_stale_users", node.trust_stale_users);
        reader.number("maxclients", 1, 1'000'000, node.maxclients);
        reader.number("timeout", 0, INT32_MAX, node.timeout_seconds);
        read_sentinel_keys(reader, node);
        if (config_.cluster.sentinel_replica_role) {
          reader.require("sentinel_listen", "\"10.0.0.1:26379\" (for 'sentinel_replica_role')");
        }
      }
      if (kind != NodeKind::kProxy) storage(reader, node);
      if (kind != NodeKind::kProxy) reader.boolean("joins", node.joins);
      read_port_keys(reader, config_.cluster, node);
      distinct(reader, node);
      reader.finish();
      config_.cluster.nodes.push_back(node);
      node_tables_.push_back(table);
    }
  }

  /// Suggestions differ from table to table, so that whoever follows them gets a valid file.
  std::string example_address(NodeKind kind) const {
    return "\"10.0.0." + std::to_string(count(kind) + 1) + ":" +
           std::to_string(4'000 + static_cast<int>(kind)) + "\"";
  }

  static void tls(TomlReader& reader, TlsOptions& out) {
    bool wanted = false;
    for (const auto& [key, path] :
         {std::pair{"tls_cert_file", &out.cert_file}, std::pair{"tls_key_file", &out.key_file},
          std::pair{"tls_client_ca_file", &out.client_ca_file}}) {
      if (reader.has(key)) *path = "?";  // stays so if the value has a wrong type
      reader.text(key, *path);
      wanted = wanted || reader.has(key);
      // An unset variable in a template must not turn the protection off.
      if (reader.has(key) && path->empty()) {
        reader.note(key, in_marks(key) + " is empty; name a PEM file, or remove the key");
      }
    }
    if (!wanted) return;
    reader.require("tls_cert_file", "\"/etc/annulus/proxy.crt\"");
    reader.require("tls_key_file", "\"/etc/annulus/proxy.key\"");
  }

  void partitions(TomlReader& reader, NodeConfig& node) {
    reader.number("founding_group", 1, statemachine::kPartitionsMax, node.founding_group);
    reader.boolean("standby", node.standby);
    reader.number("standby_partition", 0, statemachine::kPartitionsMax - 1, node.standby_partition);
    if (!node.standby && reader.has("standby_partition")) {
      reader.note("standby_partition",
                  "'standby_partition' has no meaning without standby = true; remove it");
    }
    std::vector<std::uint64_t> list;
    if (!reader.numbers("partitions", kPartitionLast, list)) return;
    std::uint64_t mask = 0;
    for (const std::uint64_t partition : list) mask |= std::uint64_t{1} << partition;
    if (mask == 0) {
      reader.note("partitions",
                  "'partitions' of " + in_marks(node.name) +
                      " is empty: it would execute nothing; leave the key out for all partitions");
    }
    node.partitions = consensus::PartitionMask{mask};
  }

  void storage(TomlReader& reader, NodeConfig& node) {
    const bool disk = config_.cluster.durability == Durability::kDisk;
    const bool log = node.kind == NodeKind::kAcceptor;
    reader.text("directory", node.directory);
    if (log) reader.number("log_mb", 1, 1u << 20, node.log_mb);
    if (!log) reader.number("replay_mb", 1, 8'192, node.replay_mb);
    if (!log) reader.number("transfer_mb_per_second", 1, 100'000, node.transfer_mb_per_second);
    if (disk && log)
      reader.require("directory", in_marks("/var/lib/annulus/" + node.name, '"').c_str());
    for (const char* key : {"directory", log ? "log_mb" : "replay_mb"}) {
      if (!disk && reader.has(key)) {
        reader.note(key,
                    in_marks(key) + " has no meaning without durability = \"disk\"; remove it");
      }
    }
  }

  void distinct(TomlReader& reader, const NodeConfig& node) {
    for (const NodeConfig& other : config_.cluster.nodes) {
      const std::string by = " is already used by " + in_marks(other.name) + "; ";
      if (other.name == node.name) {
        reader.note("name",
                    "node name " + in_marks(node.name) + " is used twice; give each node its own");
      }
      if (other.id == node.id && consensus::raw(node.id) != 0) {
        reader.note("id", "node id " + std::to_string(consensus::raw(node.id)) + by +
                              "ids are never shared or reused");
      }
      if (other.address == node.address && node.address.port != 0) {
        reader.note("address", "address " + dataplane::to_string(node.address) + by +
                                   "give each node its own address or port");
      }
      if (other.directory == node.directory && !node.directory.empty() &&
          on_same_machine(node, other)) {
        reader.note("directory", "directory " + in_marks(node.directory) + by +
                                     "give each node its own directory");
      }
      for (const auto& [key, address] :
           {std::pair{"listen", node.listen}, std::pair{"sentinel_listen", node.sentinel.listen}}) {
        if (!is_listened_at(address, node, other)) continue;
        reader.note(key,
                    "address " + dataplane::to_string(address) + by + "give each proxy its own");
      }
    }
  }

  /// Every key that [cores] may have.
  std::vector<std::string> core_roles() const {
    std::vector<std::string> roles(std::begin(kCoreRoles), std::end(kCoreRoles));
    for (const NodeConfig& node : config_.cluster.nodes) {
      for (const char* role : kCoreRoles) roles.push_back(node.name + "." + role);
    }
    return roles;
  }

  /// Returns why a key of [cores] names an optional stage that cannot exist, or "".
  std::string why_no_stage(const std::string& key) const {
    const ClusterConfig& cluster = config_.cluster;
    const std::size_t dot = key.rfind('.');
    const std::string role = key.substr(dot + 1);
    const bool is_of_port = role == "receiver" || role == "sender";
    if (is_of_port && cluster.transport != TransportKind::kDpdk) {
      return "it needs transport = \"dpdk\"";
    }
    if (dot == std::string::npos) return "";
    const NodeConfig& node = *cluster.find(key.substr(0, dot));
    if (role == "transport" && node.kind == NodeKind::kProxy) {
      return "only acceptors and replicas have it";
    }
    if (role == "storage" && node.kind != NodeKind::kReplica) return "only replicas have it";
    const ServerConfig* const server = cluster.server_of(node.name);
    if (!is_of_port || server == nullptr) return "";
    const NodeConfig& first = *std::ranges::find_if(cluster.nodes, [&](const NodeConfig& each) {
      return cluster.server_of(each.name) == server;
    });
    return &first == &node ? "" : "only the server's first node has it, " + in_marks(first.name);
  }

  void proxy_threads(TomlReader& reader) {
    ProcessConfig& out = config_.process;
    if (!reader.has("proxy_threads") || !reader.node()->at_path("proxy_threads").is_string()) {
      return reader.number("proxy_threads", 1, kProxyThreadsMax, out.proxy_threads);
    }
    std::string word;
    reader.text("proxy_threads", word);
    out.automatic_proxy_threads = strcasecmp(word.c_str(), "auto") == 0;
    if (out.automatic_proxy_threads) return;
    reader.note("proxy_threads", "'proxy_threads' in [process] is '" + word +
                                     "'; write \"auto\", or a number from 1 to " +
                                     std::to_string(kProxyThreadsMax) + " without quotes");
  }

  void process() {
    ProcessConfig& out = config_.process;
    TomlReader cores(mistakes_, root_.table("cores"), "[cores]");
    for (const std::string& role : cores.node() ? core_roles() : std::vector<std::string>()) {
      std::string list;
      cores.text(role.c_str(), list);
      if (list.empty()) continue;
      if (is_same_word(list, "auto")) list = "auto";
      out.cores[role] = list;
      if (const std::string why = why_no_stage(role); !why.empty()) {
        cores.note(role.c_str(), in_marks(role) + " in [cores]: there is no such stage; " + why);
      }
      if (list == "auto") continue;
      // Clients and tools read the servers' file too, so the CPUs need not exist on this machine.
      if (const auto parsed = dataplane::parse_cpu_list(list); !parsed) {
        cores.note(role.c_str(), in_marks(role) + " in [cores]: " + parsed.error().message);
      }
    }
    cores.finish();
    TomlReader reader(mistakes_, root_.table("process"), "[process]");
    const std::vector<std::string> modes = statemachine::execution_mode_names();
    std::size_t mode = 0;
    reader.choice("execution", modes, mode);
    out.execution = modes[mode];
    std::size_t recovery = 0;
    const std::vector<std::string>& ways = recovery_mode_names();
    reader.choice("recovery", ways, recovery);
    out.recovery = ways[recovery];
    reader.boolean("speculation", out.speculation);
    std::size_t writes = 0;
    reader.choice("speculate_writes", speculate_writes_names(), writes);
    out.speculate_writes = speculate_writes_names()[writes];
    std::size_t race = 0;
    reader.choice("race", speculate_writes_names(), race);
    out.race = speculate_writes_names()[race];
    reader.number("batch_commands", 1, statemachine::kCommandsPerBatchMax, out.batch_commands);
    proxy_threads(reader);
    reader.boolean("verify_state", out.verify_state);
    reader.boolean("compress", out.compress);
    std::size_t reads = 1;
    const toml::table* const process = root_.table("process");
    if (process != nullptr && (*process)["reads"].value<std::string>() == "stale") {
      reader.note("reads",
                  "'reads' in [process] is 'stale', which each connection must choose for itself, "
                  "with the command READONLY; write 'lease', 'index' or 'ordered' here");
    } else {
      reader.choice("reads", kWaysToRead, reads);
    }
    out.reads = kWaysToRead[reads];
    reader.boolean("clocks_never_stop", out.clocks_never_stop);
    std::size_t idle = 0;
    reader.choice("idle", kIdlePolicies, idle);
    out.idle = kIdlePolicies[idle];
    reader.text("runtime", out.runtime);
    if (out.idle == "doze" && out.runtime.empty()) {
      reader.note("idle",
                  "idle = \"doze\" is for a cluster on one machine, whose processes wake "
                  "each other through a directory; set 'runtime' in [process]");
    }
    reader.endpoint("metrics", out.metrics);
    reader.boolean("trusted_network", out.trusted_network);
    reader.finish();
  }

  /// Checks that concern the file as a whole.
  void whole() {
    const std::uint32_t acceptors = count(NodeKind::kAcceptor);
    const std::uint32_t replicas = count(NodeKind::kReplica);
    if (replicas == 0) {
      mistakes_.note(nullptr, "no [[replicas]]: nothing would execute commands; list at least one");
    }
    if (replicas > consensus::kLearnersMax) {
      mistakes_.note(nullptr, std::to_string(replicas) + " [[replicas]]; at most " +
                                  std::to_string(consensus::kLearnersMax));
    }
    if (acceptors > consensus::kAcceptorsMax) {
      mistakes_.note(nullptr, std::to_string(acceptors) + " [[acceptors]]; at most " +
                                  std::to_string(consensus::kAcceptorsMax));
    }
    if (config_.cluster.mode == Mode::kClientServer &&
        count_initial_members(config_.cluster, NodeKind::kReplica) < replicas) {
      mistakes_.note(nullptr,
                     "joins = true has no meaning with mode = \"client-server\": there are no "
                     "acceptors that could admit the node");
    }
    const std::vector<ServiceConfig>& services = config_.cluster.services;
    const bool redis = service_id(services, "kv") != 0 || service_id(services, "btree") != 0;
    if (count(NodeKind::kProxy) > 0 && !redis && !services.empty()) {
      mistakes_.note(
          nullptr,
          "[[proxies]] serve 'kv' and 'btree' to Redis clients, and neither is among the "
          "[[services]]; remove them: other services have native clients");
    }
    for (const std::string& each : settle_partitions(config_.cluster)) {
      mistakes_.note(nullptr, each);
    }
    if (config_.cluster.mode != Mode::kClientServer && acceptors == 0) {
      mistakes_.note(nullptr,
                     "no [[acceptors]]: a ring needs a majority of 2f+1 acceptors to survive f "
                     "failures; list 3, or mode = \"client-server\" to do without replication");
    }
  }

  std::uint32_t count(NodeKind kind) const { return config_.cluster.count(kind); }

  Mistakes mistakes_;
  TomlReader root_;
  Config& config_;
  const ServiceNames names_;
  ShortServers short_servers_{mistakes_, config_.cluster};
  std::vector<const toml::table*> node_tables_;  // one for each of config_.cluster.nodes
  std::vector<std::string> unnamed_;             // the default names that were given
};

}  // namespace

Result<Config> parse_config(const std::string& text, const std::string& path, ServiceNames names) {
  if (Status within = check_toml_limits(text, path); !within) return within.error();
  Config config;
  config.path = path;
  try {
    const toml::table root = toml::parse(text, path);
    const Status status = Loader(root, config, names).load();
    if (!status) return status.error();
  } catch (const toml::parse_error& error) {
    return Error{path + ":" + std::to_string(error.source().begin.line) + ": " +
                 std::string(error.description()) +
                 "; this is TOML: key = value, [table], "
                 "[[array of tables]]"};
  }
  return config;
}

Result<Config> load_config(const std::string& path, ServiceNames names) {
  struct stat what {};
  if (stat(path.c_str(), &what) == 0 && S_ISDIR(what.st_mode)) {
    return Error{path + ": is a directory; name the configuration file in it"};
  }
  if (access(path.c_str(), R_OK) != 0 && errno == EACCES) {
    return Error{path + ": cannot be read by this user; run this as root, or as the file's owner"};
  }
  std::ifstream file(path);
  const std::string text = read_config_text(file);
  if (!file.is_open() || file.bad()) {
    return Error{path + ": cannot be read; give --config a file that exists (" + program_name() +
                 " init HOST HOST HOST writes one)"};
  }
  return parse_config(text, path, names);
}

}  // namespace annulus::tools
