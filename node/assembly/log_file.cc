#include "node/assembly/log_file.h"

#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdio>
#include <cstring>
#include <filesystem>
#include <span>
#include <vector>

#include "consensus/membership/address_book.h"
#include "consensus/membership/membership.h"
#include "dataplane/hash.h"
#include "dataplane/local/local_transport.h"
#include "dataplane/quoting.h"
#include "dataplane/random_epoch.h"
#include "node/assembly/recorded_settings.h"
#include "node/config/program_name.h"
#include "recovery/directory.h"
#include "recovery/file_calls.h"
#include "recovery/log/log_scan.h"
#include "recovery/private_files.h"
#include "recovery/storage_identity.h"
#include "recovery/uring_disk.h"
#include "recovery/watched_disk.h"

namespace annulus::tools {
namespace {

using recovery::AcceptorLog;
using recovery::make_private_directory;
using recovery::sync_directory;
using recovery::UringDisk;

std::uint64_t log_bytes(const NodeConfig& node) { return std::uint64_t{node.log_mb} << 20; }

/// Nodes of one process keep a value where a log has read it: an acceptor while it retains it, a
/// replica until it has executed it, and the link to one that stands still.
std::uint32_t values_lent(const ClusterConfig& cluster) {
  if (cluster.transport != TransportKind::kLocal) return 0;
  const std::uint32_t link = dataplane::LocalOptions{}.link_depth;
  const std::uint32_t acceptor = cluster.limits.retain + 2 * consensus::kUndecidedMax + link;
  const std::uint32_t replica = 2 * learner_window(cluster.limits) + link;
  return (cluster.count(NodeKind::kAcceptor) - 1) * acceptor +
         cluster.count(NodeKind::kReplica) * replica;
}

recovery::AcceptorLogOptions options(const ClusterConfig& cluster) {
  recovery::AcceptorLogOptions options;
  options.value_bytes_max = cluster.limits.value_bytes;
  options.keeps_max = cluster.limits.retain;
  options.undecided_max = cluster.limits.window;
  options.values_lent = values_lent(cluster);
  options.budget = &recovery::DiskBudget::of_process();
  return options;
}

std::string expected_path(const NodeConfig& node) { return log_path(node) + ".expected"; }

/// There is a log: before its acceptor says anything, nobody may take it for one that never had
/// any.
Status forget_expected(const NodeConfig& node) {
  std::error_code failure;
  if (!std::filesystem::remove(expected_path(node), failure)) return {};
  return sync_directory(node.directory);
}

/// Under another name until it is whole: a crash in between leaves none, not half of one.
Status create(const std::string& path, std::uint64_t bytes, const recovery::LogIdentity& identity,
              std::uint64_t incarnation) {
  const std::string begun = path + ".new";
  {
    auto disk = UringDisk::create(begun, bytes);
    if (!disk) return disk.error();
    if (Status made = AcceptorLog::format(**disk, identity, incarnation); !made) return made;
  }
  std::error_code failure;
  std::filesystem::rename(begun, path, failure);
  if (failure) return Error{path + ": cannot be named so: " + failure.message()};
  return sync_directory(std::filesystem::path(path).parent_path());
}

/// Whose log this is, if it can be read and no value was ever accepted in it.
std::optional<recovery::LogIdentity> identity_if_unused(recovery::Disk& disk) {
  const auto written_by = recovery::read_identity(disk);
  if (!written_by) return std::nullopt;
  const auto scan = recovery::scan_log(disk, *written_by, recovery::ScanExtent::kEnd);
  if (!scan) return std::nullopt;
  const consensus::RecoveredAcceptor& known = (*scan)->recovered;
  const bool used = (*scan)->accepted_below != consensus::kFirstInstance ||
                    known.chosen_below != consensus::kFirstInstance ||
                    !known.configuration.empty() || known.incarnation != 0;
  if (used) return std::nullopt;
  return *written_by;
}

/// A first start that failed may have left a log. If no value was ever accepted, the bootstrap goes
/// on with it, which keeps its promises, or sets it aside if the configuration has been corrected.
Status reuse_for_bootstrap(const std::string& path, const recovery::LogIdentity& identity) {
  const Error refusal{path +
                      ": exists, so this acceptor may have promised and voted; start it without "
                      "--bootstrap. To create a new cluster instead, move the file away first"};
  auto disk = UringDisk::open(path, 0);  // locks it
  if (!disk) return disk.error();
  const auto written_by = identity_if_unused(**disk);
  if (!written_by) return refusal;
  if (*written_by == identity) return {};
  std::error_code failure;
  std::filesystem::rename(path, path + ".unused", failure);
  if (failure) return refusal;
  std::printf("%s was made for another configuration and holds no data; it is now %s.unused\n",
              path.c_str(), path.c_str());
  return {};
}

/// A log of an earlier release, or one that was copied, may lack the attribute that new ones get.
void warn_if_copy_on_write(const std::string& path) {
  const int file = open(path.c_str(), O_RDONLY | O_CLOEXEC);
  if (file < 0) return;
  if (recovery::is_copy_on_write(file)) {
    std::fprintf(stderr,
                 "warning: %s: is copy-on-write, so the acceptor stops if its disk fills up; see "
                 "\"Disks\" in the manual for how to convert it\n",
                 path.c_str());
  }
  close(file);
}

const recovery::Superblock& superblock_in(const std::vector<std::byte>& block) {
  return *reinterpret_cast<const recovery::Superblock*>(block.data());
}

std::span<const std::byte> members_in(const std::vector<std::byte>& block) {
  const recovery::Superblock& superblock = superblock_in(block);
  const auto rest = std::span(block).subspan(recovery::configuration_at(superblock));
  return rest.first(std::min<std::size_t>(rest.size(), superblock.configuration_bytes));
}

/// Returns the whole block, or nothing if no copy can be read.
std::vector<std::byte> newest_superblock(const NodeConfig& node) {
  if (node.directory.empty()) return {};
  const auto disk = UringDisk::open_to_read(log_path(node));
  if (!disk) return {};
  const auto identity = recovery::read_identity(**disk);
  std::vector<std::byte> block(recovery::kBlockBytes);
  std::vector<std::byte> newest;
  for (std::uint64_t copy = 0; identity && copy < 2; ++copy) {
    if (!(*disk)->read(recovery::kSuperblockAt[copy] * recovery::kBlockBytes, block)) continue;
    const auto state = check_block(block, recovery::BlockKind::kSuperblock, *identity, copy);
    if (state != recovery::BlockState::kValid) continue;
    if (newest.empty() || superblock_in(block).revision > superblock_in(newest).revision) {
      newest = block;
    }
  }
  return newest;
}

/// Whether the log knows that its acceptor was removed, so that its promises no longer count.
bool taken_out(const NodeSetup& setup, const consensus::RecoveredAcceptor& known) {
  if (known.configuration.empty()) return false;
  const bool spoke = known.promised != consensus::kNoBallot || !known.accepted.empty();
  if (known.incarnation != 0 && !spoke) return false;  // it still waits to be admitted
  const consensus::Configuration last = consensus::decode(known.configuration, setup.ring);
  return std::none_of(last.acceptors.begin(), last.acceptors.end(),
                      [&](const consensus::Member& each) {
                        return known.incarnation != 0 ? each.incarnation == known.incarnation
                                                      : each.id == setup.node.id;
                      });
}

enum class LogStart : std::uint8_t {
  kBootstrap,  // of a new cluster: one is made, unless a failed start left one without values
  kJoin,       // of one that asks to be admitted: made if there is none
  kAgain,      // there must be one: without it, the acceptor has lost its votes
};

Result<std::unique_ptr<AcceptorLog>> open_log(const ClusterConfig& cluster,
                                              std::uint64_t initial_members, const NodeConfig& node,
                                              LogStart start, const RecordedSettings& settings) {
  const std::string path = log_path(node);
  const recovery::LogIdentity identity{cluster.id, node.id, initial_members};
  std::error_code failure;
  if (start == LogStart::kBootstrap && std::filesystem::exists(path, failure)) {
    if (Status reused = reuse_for_bootstrap(path, identity); !reused) return reused.error();
  }
  const bool exists = std::filesystem::exists(path, failure);
  if (start == LogStart::kAgain && !exists) {
    return Error{
        path +
        ": does not exist. If this acceptor ever ran, its promises and votes are lost: check that "
        "its disk is mounted, or else start it with --join so that it is admitted as a new member. "
        "A new cluster is created with --auto or --bootstrap on all its acceptors"};
  }
  if (Status made = make_private_directory(node.directory); !made) return made.error();
  recovery::close_to_others(path);
  if (!exists) {
    const auto random = static_cast<std::uint32_t>(dataplane::random_epoch());
    const std::uint64_t incarnation =
        start == LogStart::kJoin ? consensus::make_incarnation(node.id, random) : 0;
    Status created = create(path, log_bytes(node), identity, incarnation);
    if (!created) return created.error();
  }
  if (Status forgotten = forget_expected(node); !forgotten) return forgotten.error();
  const auto file_identity = std::make_shared<std::atomic<std::uint64_t>>();
  const auto open_file = [path, bytes = log_bytes(node), file_identity] {
    auto file = UringDisk::open(path, bytes);
    if (file) file_identity->store(recovery::file_identity(path), std::memory_order_relaxed);
    return file;
  };
  auto disk =
      recovery::open_watched({.open = settings.restore_with(open_file), .copy_if_renamed = false});
  if (!disk) return disk.error();
  recovery::AcceptorLogOptions log_options = options(cluster);
  log_options.file_identity = file_identity;
  log_options.storage = recovery::storage_identity(path);
  auto log = AcceptorLog::open(std::move(disk).value(), identity, log_options);
  if (!log) return log.error();
  warn_if_copy_on_write(path);
  if (!(*log)->findings().empty()) {
    std::fprintf(stderr, "warning: %s: %sexamine it with: %s inspect log %s\n", path.c_str(),
                 (*log)->findings().c_str(), program_name().c_str(), shell_path(path).c_str());
  }
  return log;
}

}  // namespace

std::string log_path(const NodeConfig& node) { return node.directory + "/acceptor.log"; }

Status expect_logs(const ClusterConfig& cluster) {
  for (const NodeConfig& node : cluster.nodes) {
    if (node.kind != NodeKind::kAcceptor) continue;
    if (Status made = make_private_directory(node.directory); !made) return made;
    const std::string path = expected_path(node);
    const int file = open(path.c_str(), O_WRONLY | O_CREAT | O_CLOEXEC, 0644);
    if (file < 0) {
      return Error{path + ": cannot be written: " + std::strerror(errno) +
                   "; name a directory with room that this user may write to"};
    }
    close(file);
    if (Status synced = sync_directory(node.directory); !synced) return synced;
  }
  return {};
}

bool log_expected(const NodeConfig& node) {
  std::error_code failure;  // Opening the log reports a directory that this user cannot enter.
  return std::filesystem::exists(expected_path(node), failure) &&
         !std::filesystem::exists(log_path(node), failure) && !failure;
}

bool log_is_unused(const NodeConfig& node) {
  std::error_code failure;
  if (!std::filesystem::exists(log_path(node), failure)) return !failure;
  const auto disk = UringDisk::open_to_read(log_path(node));
  return disk && identity_if_unused(**disk).has_value();
}

std::optional<recovery::Superblock> read_superblock(const NodeConfig& node) {
  const std::vector<std::byte> block = newest_superblock(node);
  return block.empty() ? std::nullopt : std::optional(superblock_in(block));
}

consensus::FoundingId logged_founding(const ClusterConfig& cluster, const NodeConfig& node) {
  const std::vector<std::byte> block = newest_superblock(node);
  if (block.empty() || superblock_in(block).header.cluster != cluster.id) {
    return consensus::kNoFounding;
  }
  const recovery::Superblock& superblock = superblock_in(block);
  const std::span<const std::byte> members = members_in(block);
  if (const auto founding = consensus::founding_in(members); is_named(founding)) return founding;
  const bool has_data =
      !members.empty() || superblock.chosen_below > raw(consensus::kFirstInstance);
  return has_data ? consensus::kUnnamedFounding : consensus::kNoFounding;
}

std::optional<consensus::Configuration> logged_members(const ClusterConfig& cluster,
                                                       const NodeConfig& node) {
  const std::vector<std::byte> block = newest_superblock(node);
  if (block.empty() || superblock_in(block).header.cluster != cluster.id ||
      !consensus::valid_configuration(members_in(block))) {
    return std::nullopt;
  }
  return consensus::decode(members_in(block), {});
}

std::uint64_t initial_members_hash(const consensus::Configuration& initial_members) {
  std::string ids;
  for (const consensus::Member& member : initial_members.acceptors) {
    ids += std::to_string(raw(member.id)) + " ";
  }
  return dataplane::hash_bytes(std::as_bytes(std::span(ids)));
}

Result<std::unique_ptr<AcceptorLog>> open_node_log(const NodeSetup& setup,
                                                   const RecordedSettings& settings) {
  const bool joins = setup.join || setup.node.joins;
  const LogStart start = setup.bootstrap ? LogStart::kBootstrap
                         : joins         ? LogStart::kJoin
                                         : LogStart::kAgain;
  std::uint64_t initial_members = initial_members_hash(setup.ring);
  if (setup.initial_members_unknown) {
    if (const auto superblock = read_superblock(setup.node)) initial_members = superblock->members;
  }
  auto log = open_log(setup.cluster, initial_members, setup.node, start, settings);
  if (!log || !setup.join || !taken_out(setup, (*log)->recovered())) return log;
  // Nobody is a member twice: it comes again as somebody new.
  log.value().reset();
  const Status moved = set_log_aside(setup.node, "was removed from the cluster");
  if (!moved) return moved.error();
  return open_log(setup.cluster, initial_members, setup.node, LogStart::kJoin, settings);
}

Status set_log_aside(const NodeConfig& node, const std::string& reason) {
  const std::string path = log_path(node);
  const std::string aside = path + ".removed";
  std::error_code failure;
  std::filesystem::rename(path, aside, failure);
  if (failure) {
    return Error{path + ": cannot be renamed (" + failure.message() + "), and its acceptor " +
                 reason + "; move it away, and start the acceptor with --join"};
  }
  std::printf("%s: %s and joins as a new member; its old log is now %s, which you may delete\n",
              node.name.c_str(), reason.c_str(), aside.c_str());
  return {};
}

Result<std::unique_ptr<AcceptorLog>> open_machine_log(const NodeSetup& setup,
                                                      NodeMachine& machine) {
  const recovery::LogIdentity identity{setup.cluster.id, setup.node.id,
                                       initial_members_hash(setup.ring)};
  if (setup.bootstrap) {
    if (Status made = AcceptorLog::format(*machine.disk, identity, 0); !made) return made.error();
  }
  recovery::AcceptorLogOptions log = options(setup.cluster);
  log.budget = nullptr;
  log.file_identity = std::make_shared<std::atomic<std::uint64_t>>(machine.disk_identity);
  if (machine.tell_of_log != nullptr) log.tell = machine.tell_of_log;
  return AcceptorLog::open(std::move(machine.disk), identity, log);
}

std::string log_memory_plan(const ClusterConfig& cluster, const NodeConfig& node) {
  return AcceptorLog::memory_plan(options(cluster), log_bytes(node));
}

}  // namespace annulus::tools
