#include "tools/cli/replay/replayed_groups.h"

#include <algorithm>

#include "node/assembly/guards/guarded_service.h"
#include "node/assembly/recorded_settings.h"
#include "node/config/partitions.h"

namespace annulus::tools {
namespace {

using consensus::PartitionMask;
using statemachine::DivideState;

/// Makes the cluster's services, and points `store` at the key-value store if there is one. The
/// store is constructed here, because the factory returns it only behind a guard.
Services services_with_store(const ClusterConfig& cluster, statemachine::kv::KvService*& store) {
  Services services = service_factory(cluster.services)();
  const std::uint8_t id = service_id(cluster.services, "kv");
  if (id == 0) return services;
  const ServiceConfig& config = cluster.services[id - 1];
  auto made = std::make_unique<statemachine::kv::KvService>(statemachine::kv::KvOptions{
      .service = id, .limit_bytes = std::uint64_t{config.memory_mb} << 20U});
  store = made.get();
  services[id] = guard_service(std::move(made), config.name, config.skip, {}, {}, true);
  return services;
}

/// Returns the batch's split or merge, or null. Only a batch of one command without a session can
/// have one, because a replica proposes each of them as a value of its own.
const DivideState* division_in(const RecordedBatch& batch) {
  if (batch.commands().size() != 1 || batch.commands()[0].header->session != 0) return nullptr;
  return system_body<DivideState>(batch.commands()[0], statemachine::SystemCommand::kDivide);
}

std::vector<PartitionMask> sides_of(PartitionMask group, std::uint16_t borders) {
  std::vector<PartitionMask> sides;
  for (std::uint64_t bit = 1; bit <= raw(consensus::kAllSlices); bit <<= 1U) {
    if ((raw(group) & bit) == 0) continue;
    if (sides.empty() || (borders & bit) != 0) sides.emplace_back();
    sides.back() = PartitionMask{raw(sides.back()) | bit};
  }
  return sides;
}

}  // namespace

ReplayedGroups::Group::Group(const ClusterConfig& cluster, PartitionMask its_partitions)
    : partitions(its_partitions), replica(cluster, services_with_store(cluster, store)) {}

Status ReplayedGroups::load(const std::string& backup_directory, const char* activity) {
  groups_.clear();
  const auto backup = recovery::Backup::open(backup_directory);
  if (!backup) return backup.error();
  for (std::size_t i = 0; i < backup->manifest().groups.size(); ++i) {
    Group& group = groups_.emplace_back(cluster_, backup->manifest().groups[i].partitions);
    if (Status loaded = group.replica.load(*backup, activity, i); !loaded) return loaded;
  }
  if (read_partitions()) return {};
  return Error{backup_directory +
               ": was taken while partitions moved, and lacks one of the groups"};
}

/// Takes each group's partitions from its engine. It drops the groups that have given theirs away
/// in a merge, and keeps one of those with the same partitions, because their states are equal.
/// Returns false unless each partition then has exactly one group.
bool ReplayedGroups::read_partitions() {
  if (partition_count(cluster_) == 1) return true;
  const std::uint64_t all = raw(consensus::first_partitions(partition_count(cluster_)));
  for (Group& group : groups_) {
    const PartitionMask held = group.replica.engine().state().held.partitions;
    group.partitions = cluster_.partitions == 1 ? held : PartitionMask{raw(held) & all};
  }
  groups_.remove_if([](Group& group) { return group.replica.engine().state().is_given; });
  groups_.unique([](const Group& a, const Group& b) { return a.partitions == b.partitions; });
  std::uint64_t covered = 0;
  for (const Group& group : groups_) {
    if ((covered & raw(group.partitions)) != 0) return false;
    covered |= raw(group.partitions);
  }
  return (covered & all) == all;
}

Status ReplayedGroups::execute(const RecordedBatch& batch, Observer* observer) {
  const consensus::Delivery& delivery = batch.delivery();
  const DivideState* division = division_in(batch);
  if (division != nullptr && partition_count(cluster_) == 1) division = nullptr;
  Status status = division != nullptr ? prepare_division(*division) : Status();
  for (Group& group : groups_) {
    if (!status) return status;
    if (delivery.value.noop() || !intersects(delivery.value.mask, group.partitions)) {
      group.replica.engine().skip_to(delivery.instance);
      continue;
    }
    if (observer != nullptr) observer->begin(batch, group);
    status = group.replica.engine().execute(delivery);
    if (observer != nullptr) observer->end();
  }
  return status && division != nullptr ? finish_division(*division) : status;
}

/// Gives each side of a new border its own engine. If the engines then ignore the command because
/// it is outdated, read_partitions() drops the copies again.
Status ReplayedGroups::prepare_division(const DivideState& division) {
  consensus::GroupMerge merge{division.merge.number};
  if (division.merge.givers != 0) {
    merge.givers = consensus::unpack_run(division.merge.givers);
    merge.takers = consensus::unpack_run(division.merge.takers);
  }
  for (auto group = groups_.begin(); group != groups_.end(); ++group) {
    const std::vector<PartitionMask> sides = sides_of(group->partitions, division.borders);
    for (std::size_t i = 0; i + 1 < sides.size(); ++i) {
      auto& copy = groups_.emplace(group, cluster_, group->partitions)->replica.engine();
      if (Status copied = copy.copy(group->replica.engine()); !copied) return copied;
      copy.assign({.own = sides[i], .merge = merge});
    }
    group->replica.engine().assign({.own = sides.back(), .merge = merge});
  }
  return {};
}

/// If the command was a merge, it loads the givers' state into the takers' engine.
Status ReplayedGroups::finish_division(const DivideState& division) {
  recovery::LoadedBackup* givers = nullptr;
  recovery::LoadedBackup* takers = nullptr;
  for (Group& group : groups_) {
    recovery::LoadedBackup& engine = group.replica.engine();
    if (engine.state().is_given) givers = &engine;
    if (engine.state().held.partitions == consensus::unpack_run(division.merge.takers)) {
      takers = &engine;
    }
  }
  if (givers != nullptr) {
    CHECK(takers != nullptr);
    if (Status merged = takers->take_over(*givers); !merged) return merged;
  }
  const bool is_complete = read_partitions();
  CHECK(is_complete);
  return {};
}

Status ReplayedGroups::save(recovery::Manifest manifest, recovery::BackupWriter& writer) {
  manifest.settings = RecordedSettings::of_state(cluster_);
  std::vector<recovery::GroupRoot> roots;
  for (Group& group : groups_) {
    auto root = group.replica.engine().save(writer);
    if (!root) return root.error();
    roots.push_back(std::move(root).value());
    manifest.groups.push_back({group.partitions, "replay"});
  }
  return writer.commit(std::move(manifest), std::move(roots));
}

std::vector<statemachine::StateHashes> ReplayedGroups::hashes() {
  std::vector<statemachine::StateHashes> all;
  for (Group& group : groups_) {
    all.emplace_back(group.replica.engine().hashes()).partitions = group.partitions;
  }
  return all;
}

}  // namespace annulus::tools
