#include "tools/cli/dev/dev_directory.h"

#include <sys/socket.h>

#include <algorithm>
#include <chrono>
#include <cstdio>
#include <filesystem>
#include <optional>
#include <thread>

#include "node/assembly/log_file.h"
#include "node/assembly/recorded_settings.h"
#include "node/server/process/sockets.h"
#include "recovery/log/log_format.h"
#include "recovery/uring_disk.h"

namespace annulus::tools {
namespace {

constexpr std::uint64_t kSpareBytes = std::uint64_t{64} << 20;
constexpr int kPatienceTries = 50;  // 100 ms apart

/// What a log says of itself; counted in blocks.
struct LogUse {
  std::uint64_t revision = 0;
  std::uint64_t blocks = 0;
  std::uint64_t used = 0;
  bool members_changed = false;
};

/// A log also stores the members after an upgrade, which admits nobody.
bool lists_admitted_members(std::span<const std::byte> block, const recovery::Superblock& head) {
  const auto stored = block.subspan(
      recovery::configuration_at(head),
      std::min<std::size_t>(head.configuration_bytes, consensus::kConfigurationBytesMax));
  if (!consensus::valid_configuration(stored)) return !stored.empty();
  const consensus::Configuration members = consensus::decode(stored, {});
  const auto was_admitted = [](const auto& each) { return each.incarnation != 0; };
  return std::ranges::any_of(members.acceptors, was_admitted) ||
         std::ranges::any_of(members.learners, was_admitted);
}

/// Nothing if there is no log, or none that can be read: who opens it says why.
std::optional<LogUse> log_use(const NodeConfig& node) {
  if (node.directory.empty() || !std::filesystem::exists(log_path(node))) return std::nullopt;
  const auto disk = recovery::UringDisk::open_to_read(log_path(node));
  std::vector<std::byte> block(recovery::kBlockBytes);
  std::optional<LogUse> newest;
  for (std::uint64_t copy = 0; disk && copy < 2; ++copy) {
    if (!(*disk)->read(recovery::kSuperblockAt[copy] * recovery::kBlockBytes, block)) break;
    const auto& found = *reinterpret_cast<const recovery::Superblock*>(block.data());
    const recovery::LogIdentity own{found.header.cluster,
                                    consensus::NodeId{found.header.node.get()}, found.members};
    if (check_block(block, recovery::BlockKind::kSuperblock, own, copy) !=
        recovery::BlockState::kValid) {
      continue;
    }
    const std::uint64_t begin = recovery::log_begin(block).block;
    if (!newest || found.revision > newest->revision) {
      newest = LogUse{found.revision, found.blocks, found.covered - begin,
                      lists_admitted_members(block, found)};
    }
  }
  return newest;
}

std::uint32_t mebibytes(const LogUse& log) {
  const std::uint64_t blocks = log.blocks + recovery::kLogBlocksAt;
  return static_cast<std::uint32_t>((blocks * recovery::kBlockBytes + (1u << 20) - 1) >> 20);
}

bool lies_in(const std::string& path, const std::string& directory) {
  return path.compare(0, directory.size() + 1, directory + "/") == 0;
}

}  // namespace

Status expect_no_processes(const std::string& directory) {
  const std::string path = directory + "/cluster.toml";
  if (!std::filesystem::exists(path)) return {};
  const auto config = load_config(path);
  if (config && config->cluster.durability != Durability::kDisk) return {};
  return Error{path +
               ": belongs to a cluster that runs as several processes; start it with --processes, "
               "or name another directory with --dir"};
}

bool embedded_hash_tags(const std::string& directory) {
  bool is_new = true;
  std::error_code failure;
  for (std::filesystem::directory_iterator each(directory, failure), end; !failure && each != end;
       each.increment(failure)) {
    if (has_recorded_hash_tags(each->path())) return true;
    std::error_code ignored;
    if (std::filesystem::exists(log_path({.directory = each->path()}), ignored)) is_new = false;
  }
  return is_new;
}

Status move_here(Config& config, const std::string& directory) {
  const std::string from = std::exchange(config.process.runtime, directory);
  if (from.empty() || from == directory) return {};
  std::string& secret = config.cluster.secret_file;
  if (lies_in(secret, from)) secret.replace(0, from.size(), directory);
  for (NodeConfig& node : config.cluster.nodes) {
    const std::string socket = "socket=" + from + "/";
    if (const std::size_t at = node.device.find(socket); at != std::string::npos) {
      node.device.replace(at, socket.size(), "socket=" + directory + "/");
    }
    if (node.directory.empty()) continue;
    if (lies_in(node.directory, from)) node.directory.replace(0, from.size(), directory);
    std::error_code failure;
    const auto real = std::filesystem::weakly_canonical(node.directory, failure);
    if (!failure && lies_in(real, directory)) continue;
    return Error{config.path + ": was written for " + from + ", but the log of '" + node.name +
                 "' is in " + real.string() +
                 ", which the cluster there may still use. If it does not, write runtime = \"" +
                 directory +
                 "\" under [process]; else copy that directory as well, and name the "
                 "copy as the 'directory' of '" +
                 node.name + "'"};
  }
  return {};
}

void size_logs(ClusterConfig& cluster, std::uint32_t log_mb) {
  std::uint64_t wanted = kSpareBytes;  // of the disk: by all logs, for they may share one
  for (NodeConfig& node : cluster.nodes) {
    if (node.kind != NodeKind::kAcceptor) continue;
    if (log_mb != 0) node.log_mb = log_mb;
    const auto log = log_use(node);
    if (!log) continue;
    const std::uint32_t has = mebibytes(*log);
    node.log_mb = std::max(node.log_mb, has);
    if (node.log_mb != has || log->used < log->blocks - log->blocks / 8) continue;
    const std::uint32_t more = std::min(has, kDevLogMb);
    wanted += std::uint64_t{more} << 20;
    std::error_code failure;
    if (std::filesystem::space(node.directory, failure).available < wanted || failure) {
      std::fprintf(
          stderr,
          "warning: %s: is nearly full, and its disk has no room for %u MiB more; once it "
          "is full nothing can be written or read. Make room, and start the cluster again\n",
          log_path(node).c_str(), more);
      continue;
    }
    node.log_mb = has + more;
    std::printf("%s: is nearly full, and grows from %u to %u MiB\n", log_path(node).c_str(), has,
                node.log_mb);
  }
}

std::vector<std::uint16_t> free_ports(std::size_t count) {
  std::vector<std::uint16_t> ports;
  std::vector<dataplane::Descriptor> held;  // until all are chosen, so that they differ
  while (ports.size() < count) {
    held.emplace_back(socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0));
    ports.push_back(bind_to_free_port(held.back()));
  }
  return ports;
}

Status renew_ports(ClusterConfig& cluster) {
  const auto blocked = [&]() -> const NodeConfig* {
    for (const NodeConfig& node : cluster.nodes) {
      if (port_taken(node.address)) return &node;
    }
    return nullptr;
  };
  const NodeConfig* first = blocked();
  for (int i = 0; i < kPatienceTries && first != nullptr; ++i) {
    std::this_thread::sleep_for(std::chrono::milliseconds(100));
    first = blocked();
  }
  if (first == nullptr) return {};
  for (const NodeConfig& node : cluster.nodes) {
    const auto log = node.kind == NodeKind::kAcceptor ? log_use(node) : std::nullopt;
    if (!log || !log->members_changed) continue;
    return Error{
        to_string(first->address) + ": the port of '" + first->name +
        "' is in use by another program, and this cluster cannot move to other ports because its "
        "membership has been changed; stop that program (`ss -ulpn` names it)"};
  }
  const std::vector<std::uint16_t> ports = free_ports(cluster.nodes.size() + 1);
  for (std::size_t i = 0; i < cluster.nodes.size(); ++i) cluster.nodes[i].address.port = ports[i];
  if (cluster.group.port != 0) cluster.group.port = ports.back();
  return {};
}

}  // namespace annulus::tools
