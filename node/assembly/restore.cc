#include "node/assembly/restore.h"

#include <algorithm>
#include <filesystem>
#include <sstream>

#include "dataplane/random_epoch.h"
#include "node/assembly/backup_build.h"
#include "node/assembly/build_record.h"
#include "node/assembly/log_file.h"
#include "node/assembly/node_checkpoint.h"
#include "node/assembly/recorded_settings.h"
#include "node/assembly/restored_groups.h"
#include "node/assembly/version_support.h"
#include "node/config/partitions.h"
#include "recovery/backup/restored_store.h"
#include "recovery/directory.h"
#include "recovery/private_files.h"
#include "recovery/uring_disk.h"
#include "statemachine/execution/combination_observer.h"
#include "statemachine/storage/engine_state.h"

namespace annulus::tools {
namespace {

using recovery::Backup;
using recovery::BackupGroup;
using recovery::Manifest;

// The id of a restored cluster has a tag of 20 bits, 28 bits of the manifest's checksum, and 16
// random bits, which tell clusters of the same backup apart.
constexpr std::uint64_t kRestoredTag = 0x5eed0;
constexpr unsigned kTagShift = 44;
constexpr unsigned kRandomBits = 16;

constexpr const char* kRestoreSuffix = ".restoring";
constexpr const char* kOnePartition = "[cluster] partitions = 1";

std::uint64_t id_prefix_for(const Manifest& manifest) {
  constexpr unsigned kChecksumBits = kTagShift - kRandomBits;
  return kRestoredTag << kChecksumBits | manifest.checksum() >> (64 - kChecksumBits);
}

std::string mistake_in_id(const ClusterConfig& cluster, const Manifest& manifest) {
  if (cluster.id != manifest.cluster && cluster.id >> kRandomBits == id_prefix_for(manifest)) {
    return "";
  }
  std::ostringstream text;
  text << "set id = 0x" << std::hex << new_restored_id(manifest)
       << " in [cluster], on all machines. A restored cluster needs a new id that is derived from "
          "its backup, so that it refuses nodes of the old cluster and of other backups";
  if (is_restored_id(cluster.id) && cluster.id != manifest.cluster) {
    text << ". The present id belongs to another backup: if other machines have been restored "
            "with it, keep it, and use the backup that they have used";
  }
  return text.str();
}

bool is_restored_replica(const ClusterConfig& cluster, const NodeConfig& node) {
  return node.kind == NodeKind::kReplica && !node.joins &&
         (cluster.durability == Durability::kMemory || !node.directory.empty());
}

void find_mistakes_in_replicas(const ClusterConfig& cluster, const Manifest& manifest,
                               std::vector<std::string>& mistakes) {
  std::string groups;
  for (const BackupGroup& group : manifest.groups) {
    groups += (groups.empty() ? "" : ", ") + partitions_text(group.partitions);
  }
  for (const NodeConfig& node : cluster.nodes) {
    if (node.kind != NodeKind::kReplica || node.joins) continue;
    const std::span<const BackupGroup> own = groups_for(cluster, node, manifest);
    const auto gives_state = [&](const NodeConfig& other) {
      return is_restored_replica(cluster, other) && other.partitions == node.partitions &&
             groups_for(cluster, other, manifest).data() == own.data();
    };
    if (own.empty()) {
      mistakes.push_back(
          "the 'partitions' of '" + node.name + "' do not lie within one group of the backup (" +
          groups + "); give the replicas those groups, or give all partitions to all of them");
    } else if (std::ranges::none_of(cluster.nodes, gives_state)) {
      mistakes.push_back("neither '" + node.name +
                         "' nor another replica of its partitions has a 'directory'; add one");
    }
  }
}

/// Once a cluster has been split, its members name the slices of their states.
void assign_slices(const ClusterConfig& cluster, const Manifest& manifest,
                   consensus::Configuration& members) {
  for (consensus::LearnerMember& member : members.learners) {
    const NodeConfig& node = *std::ranges::find(cluster.nodes, member.id, &NodeConfig::id);
    member.partitions = consensus::PartitionMask{
        raw(partitions_of(groups_for(cluster, node, manifest))) & raw(consensus::kAllSlices)};
  }
}

std::string data_path_of(const NodeConfig& node) {
  return node.kind == NodeKind::kAcceptor ? log_path(node) : checkpoint_path(node);
}

Status write_restored_log(const ClusterConfig& cluster, const NodeConfig& node,
                          const consensus::Configuration& first, const std::string& path) {
  const auto disk = recovery::UringDisk::create(path, std::uint64_t{node.log_mb} << 20U);
  if (!disk) return disk.error();
  // A log has no configuration while the file says all about the members.
  std::vector<std::byte> encoded(consensus::kConfigurationBytesMax);
  encoded.resize(first.epoch == 1 ? 0 : consensus::encode(first, encoded));
  return recovery::AcceptorLog::format(**disk, {cluster.id, node.id, initial_members_hash(first)},
                                       0, first.from, encoded);
}

Status write_restored_checkpoint(const ClusterConfig& cluster, const NodeConfig& node,
                                 const Backup& backup, const std::string& path,
                                 const recovery::BackupProgress& progress) {
  const auto root = root_for(cluster, node, backup);
  if (!root) return root.error();
  auto file = open_growing_checkpoint(path);
  if (!file) return file.error();
  if (Status attached = file.value()->attach({}); !attached) return attached;
  recovery::StoreDisk disk(std::move(file).value());
  const Services services = service_factory(cluster.services)();
  const auto written = recovery::write_restored_store(backup, *root, unit_table_of(services),
                                                      {state_id(cluster), node.id}, disk, progress);
  if (!written) return written.error();
  // The replica executes these commands at its start, which may be that of another build.
  const auto has_tail = [&root](std::uint8_t service) { return root->has_tail_of(service); };
  return std::ranges::any_of(own_service_ids(cluster), has_tail) ? record_own_build(cluster, node)
                                                                 : Status();
}

Status write_draft(const ClusterConfig& cluster, const NodeConfig& node, const Backup& backup,
                   const recovery::BackupProgress& progress) {
  const auto first = first_configuration(cluster, backup);
  if (!first) return first.error();
  if (Status made = recovery::make_private_directory(node.directory); !made) return made;
  const std::string path = data_path_of(node) + kRestoreSuffix;
  std::error_code ignored;
  std::filesystem::remove(path, ignored);
  return node.kind == NodeKind::kAcceptor
             ? write_restored_log(cluster, node, *first, path)
             : write_restored_checkpoint(cluster, node, backup, path, progress);
}

Status name_draft(const ClusterConfig& cluster, const NodeConfig& node) {
  if (Status written = RecordedSettings::write_restored(cluster, node); !written) return written;
  const std::string path = data_path_of(node);
  std::error_code failure;
  std::filesystem::rename(path + kRestoreSuffix, path, failure);
  if (failure) return Error{path + ": cannot be created: " + failure.message()};
  return recovery::sync_directory(node.directory);
}

}  // namespace

std::uint64_t new_restored_id(const Manifest& manifest) {
  return id_prefix_for(manifest) << kRandomBits | dataplane::random_epoch() >> (64 - kRandomBits);
}

bool is_restored_id(std::uint64_t id) { return id >> kTagShift == kRestoredTag; }

bool has_one_partition(const Manifest& manifest) {
  return std::ranges::count(manifest.settings, kOnePartition) != 0 && manifest.groups.size() == 1 &&
         manifest.groups.front().partitions == consensus::kAllPartitions;
}

std::vector<std::string> mistakes_in_settings(const ClusterConfig& cluster,
                                              const Manifest& manifest) {
  std::vector<std::string> mistakes;
  const std::vector<std::string> present = RecordedSettings::of_state(cluster);
  for (const std::string& setting : manifest.settings) {
    if (std::ranges::count(present, setting) != 0) continue;
    if (setting == kHashTagsSetting && cluster.partitions > 1) continue;  // Partitions imply it.
    const std::string key = setting.substr(0, setting.find(" = ")) + " = ";
    const auto other =
        std::ranges::find_if(present, [&key](const auto& line) { return line.starts_with(key); });
    mistakes.push_back("the backup was taken with `" + setting + "`, but this file " +
                       (other == present.end() ? "lacks that" : "says `" + *other + "`") +
                       (setting == kOnePartition
                            ? "; convert the backup with `backup repartition` first"
                            : "; a restore cannot change that setting, so use the backup's value"));
  }
  if (cluster.has_tags_without_partitions() &&
      std::ranges::count(manifest.settings, kOnePartition) != 0 &&
      std::ranges::count(manifest.settings, kHashTagsSetting) == 0) {
    mistakes.push_back(std::string("the backup was taken without `") + kHashTagsSetting +
                       "`; convert it with `backup repartition` first, or remove that setting");
  }
  return mistakes;
}

Status expect_restorable(const Config& config, const Manifest& manifest) {
  const ClusterConfig& cluster = config.cluster;
  std::vector<std::string> mistakes = mistakes_in_settings(cluster, manifest);
  if (cluster.mode != Mode::kSmr) mistakes.emplace_back("a restore needs mode = \"smr\"");
  if (mistakes.empty()) find_mistakes_in_replicas(cluster, manifest, mistakes);
  if (std::string id = mistake_in_id(cluster, manifest); !id.empty()) {
    mistakes.push_back(std::move(id));
  }
  std::string text;
  for (const std::string& mistake : mistakes) {
    text.append(text.empty() ? "" : "\n").append(config.path).append(": ").append(mistake);
  }
  return text.empty() ? Status() : Error{text};
}

Result<consensus::Configuration> first_configuration(const ClusterConfig& cluster,
                                                     const Backup& backup) {
  consensus::Configuration first = ring_configuration(cluster);
  // The stored sessions and tails refer to instances, so the order goes on where the backup ends.
  first.from = first.base = backup.manifest().instance + 1;
  const auto root = backup.root(backup.manifest().groups.front());
  if (!root) return root.error();
  if (Status whole = expect_all_groups(backup); !whole) return whole.error();
  if (has_slices(cluster) &&
      statemachine::EngineState::partitions_in(root->directory) != consensus::kAllPartitions) {
    assign_slices(cluster, backup.manifest(), first);
  }
  first.versions = statemachine::EngineState::versions_in(root->directory);
  const consensus::VersionSupport support = version_support(offered_versions(cluster.services));
  if (const std::optional<std::string> refusal = support.refusal(first.versions)) {
    return Error{backup.directory() + ": cannot be restored, because its cluster " + *refusal};
  }
  // Nodes take the first epoch from their files, which name no versions.
  if (first.versions != consensus::Versions{}) first.epoch = 2;
  return first;
}

Status expect_empty_directory(const NodeConfig& node) {
  std::error_code failure;
  if (!std::filesystem::exists(node.directory, failure) && !failure) return {};
  for (std::filesystem::directory_iterator each(node.directory, failure), end;
       !failure && each != end; each.increment(failure)) {
    const std::string name = each->path().filename();
    // A start without data, which is refused or cannot go on, also leaves the settings.
    if (name.ends_with(kRestoreSuffix) || name == "settings" || name == "lost+found") continue;
    if (name.starts_with(statemachine::kCombinationFile) || name == kBuildRecordName) continue;
    return Error{node.directory + ": the directory of " + node.name + " holds '" + name +
                 "', and a restore replaces nothing. Stop the node and move the directory away, "
                 "or give it another 'directory'"};
  }
  if (failure) return Error{node.directory + ": cannot be read: " + failure.message()};
  return {};
}

Status restore_directories(const ClusterConfig& cluster, std::span<const NodeConfig> nodes,
                           const Backup& backup, const recovery::BackupProgress& progress) {
  Status outcome;
  for (const NodeConfig& node : nodes) {
    if (outcome) outcome = write_draft(cluster, node, backup, progress);
  }
  for (const NodeConfig& node : nodes) {
    if (outcome) outcome = name_draft(cluster, node);
    std::error_code ignored;
    std::filesystem::remove(data_path_of(node) + kRestoreSuffix, ignored);
  }
  return outcome;
}

Result<std::unique_ptr<recovery::RestoredState>> read_restored_state(
    const NodeSetup& setup, const statemachine::UnitTable& units) {
  if (setup.restore.empty()) return std::unique_ptr<recovery::RestoredState>();
  const auto backup = Backup::open(setup.restore);
  if (!backup) return backup.error();
  // A later backup may have been written into the directory since the process has started.
  if (groups_for(setup.cluster, setup.node, backup->manifest()).empty() ||
      !mistake_in_id(setup.cluster, backup->manifest()).empty()) {
    return Error{setup.restore + ": holds another backup by now; start the node again"};
  }
  if (Status same = expect_accepted_build(setup.cluster, *backup); !same) return same.error();
  const recovery::BackupProgress unwatched = [](std::uint64_t) {};
  if (Status intact = backup->verify(unwatched); !intact) return intact.error();
  const auto root = root_for(setup.cluster, setup.node, *backup);
  if (!root) return root.error();
  auto state = std::make_unique<recovery::RestoredState>();
  auto catalog = recovery::write_restored_store(*backup, *root, units, {}, state->disk, unwatched);
  if (!catalog) return catalog.error();
  state->catalog = std::move(catalog).value();
  return state;
}

statemachine::UnitTable unit_table_of(const Services& services) {
  std::vector<statemachine::Service*> borrowed;
  for (const auto& service : services) borrowed.push_back(service.get());
  return statemachine::UnitTable(borrowed);
}

}  // namespace annulus::tools
