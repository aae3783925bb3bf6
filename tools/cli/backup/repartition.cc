#include "tools/cli/backup/repartition.h"

#include <sys/stat.h>

#include <algorithm>
#include <cinttypes>
#include <cstdio>

#include "node/assembly/backup_build.h"
#include "node/assembly/recorded_settings.h"
#include "node/assembly/restore.h"
#include "tools/cli/backup/offline_replica.h"
#include "tools/cli/backup/verification.h"

namespace annulus::tools {
namespace {

/// The cluster that the backup has to be of.
ClusterConfig source_cluster(ClusterConfig cluster, const recovery::Manifest& manifest) {
  cluster.hash_tags = std::ranges::count(manifest.settings, kHashTagsSetting) != 0;
  cluster.partitions = 1;
  for (ServiceConfig& service : cluster.services) service.partitions_begin.clear();
  return cluster;
}

Status expect_convertible(const Config& config, const recovery::Backup& backup) {
  const recovery::Manifest& manifest = backup.manifest();
  if (!has_one_partition(manifest)) {
    return Error{backup.directory() +
                 ": its state is divided already. Restore it as it is, and use `cluster move` to "
                 "spread its partitions over more replicas"};
  }
  const auto root = backup.root(manifest.groups.front());
  if (root && !statemachine::EngineState::tag_rules_in(root->directory).bytes.empty()) {
    return Error{backup.directory() +
                 ": it has tag rules, which a cluster with 'partitions' cannot have. Restore it as "
                 "it is, and use `cluster split`"};
  }
  const ClusterConfig source = source_cluster(config.cluster, manifest);
  if (config.cluster.partitions == 1 && (source.hash_tags || !config.cluster.hash_tags)) {
    return Error{config.path + ": set partitions in [cluster] to the number that the new cluster " +
                 "is to have, from 2 to " + std::to_string(consensus::kPartitionsMax) +
                 (source.hash_tags
                      ? ". The backup has hash_tags already, which cannot be turned off"
                      : ", or set hash_tags = true")};
  }
  std::string text;
  for (const std::string& mistake : mistakes_in_settings(source, manifest)) {
    text.append(text.empty() ? "" : "\n").append(config.path).append(": ").append(mistake);
  }
  return text.empty() ? Status() : Error{text};
}

Status write_converted(const RepartitionArguments& arguments, const ClusterConfig& cluster,
                       const recovery::Backup& backup) {
  const auto writer = recovery::BackupWriter::open(arguments.to);
  if (!writer) return writer.error();
  if ((*writer)->manifest()) {
    return Error{arguments.to + ": holds a backup already; give --to an empty directory"};
  }
  OfflineReplica replica(source_cluster(cluster, backup.manifest()));
  if (Status loaded = replica.load(backup, "loading"); !loaded) return loaded;
  // Only the key-value store places its keys differently in the new cluster.
  if (const std::uint8_t id = service_id(cluster.services, "kv"); id != 0) {
    statemachine::Service& store = replica.service(id);
    store.owned()->use_hash_tags();
    if (cluster.partitions > 1) {
      store.owned()->prepare_split({0, store.key_classes() - 1});
      CHECK(store.owned()->hold({0, store.key_classes() - 1}));
    }
  }
  auto root = replica.engine().save(**writer);
  if (!root) return root.error();
  recovery::Manifest manifest = backup.manifest();
  manifest.release = arguments.release;
  manifest.settings = RecordedSettings::of_state(cluster);
  if (cluster.partitions > 1) {
    manifest.groups.front().partitions = consensus::first_partitions(cluster.partitions);
  }
  manifest.files.clear();
  manifest.builds.clear();  // It has only images now.
  return (*writer)->commit(std::move(manifest), {std::move(root).value()});
}

}  // namespace

Status repartition_backup(const RepartitionArguments& arguments) {
  const Result<Config> config = load_config(arguments.file);
  if (!config) return config.error();
  const auto backup = recovery::Backup::open(arguments.from);
  if (!backup) return backup.error();
  if (Status possible = expect_convertible(*config, *backup); !possible) return possible;
  if (!arguments.accepts_build) {
    if (Status same = expect_same_build(config->cluster, *backup); !same) return same;
  }
  if (Status intact = verify_and_describe(*backup); !intact) return intact;
  umask(S_IRWXG | S_IRWXO);  // The files contain all of the cluster's data.
  if (Status done = write_converted(arguments, config->cluster, *backup); !done) return done;
  const auto converted = recovery::Backup::open(arguments.to);
  if (!converted) return converted.error();
  // The operator must learn of a state that replicas would refuse before the old cluster is gone.
  if (Status loads = OfflineReplica(config->cluster).load(*converted, "checking"); !loads) {
    return Error{loads.error().message + ". Delete that directory, and keep the old cluster"};
  }
  const std::uint32_t partitions = config->cluster.partitions;
  const std::string setting =
      partitions == 1 ? "hash_tags = true" : "partitions = " + std::to_string(partitions);
  std::printf("%s holds the backup for a cluster with %s, which can have id = 0x%" PRIx64 "\n",
              arguments.to.c_str(), setting.c_str(), new_restored_id(converted->manifest()));
  return {};
}

}  // namespace annulus::tools
