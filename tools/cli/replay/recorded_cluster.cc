#include "tools/cli/replay/recorded_cluster.h"

#include <unistd.h>

#include <algorithm>
#include <sstream>

#include "consensus/membership/partitions.h"
#include "node/assembly/recorded_settings.h"
#include "node/services.h"

namespace annulus::tools {
namespace {

constexpr std::uint64_t kServiceMemoryMbMax = 1U << 17U;

/// A line is "[table] key = value", or "[[services]] id key = value" for the last named service.
void apply_setting(const std::string& line, std::uint32_t memory_mb, ClusterConfig& cluster) {
  std::istringstream words(line);
  std::string table;
  std::string key;
  std::string word;
  words >> table;
  if (table == "[[services]]") words >> word;
  words >> key >> word;
  if (key == "partitions") words >> cluster.partitions;
  if (key == "hash_tags") cluster.hash_tags = true;
  if (key == "sessions") words >> cluster.limits.sessions;
  if (key == "session_memory_mb") words >> cluster.limits.session_memory_mb;
  if (key == "name" && words >> word) cluster.services.push_back({word, memory_mb});
  if (cluster.services.empty()) return;
  ServiceConfig& service = cluster.services.back();
  if (key == "memory_mb") words >> service.memory_mb;
  if (key == "skip" && std::getline(words >> std::ws, word)) service.skip.push_back(word);
  if (key == "partitions_begin" && words >> word) {
    for (std::uint64_t first = 0; words >> first;) service.partitions_begin.push_back(first);
  }
}

}  // namespace

Result<ClusterConfig> recorded_cluster(const recovery::Manifest& manifest,
                                       std::uint64_t memory_mb) {
  ClusterConfig cluster;
  const auto bounded_mb = static_cast<std::uint32_t>(std::min(memory_mb, kServiceMemoryMbMax));
  for (const std::string& line : manifest.settings) apply_setting(line, bounded_mb, cluster);
  cluster.partitions = std::clamp(cluster.partitions, 1U, consensus::kPartitionsMax);
  const auto lacks = [](const std::string& what) {
    return Error{"the backup has " + what +
                 ", which this program does not have; use the program that the cluster ran"};
  };
  for (const ServiceConfig& service : cluster.services) {
    if (std::ranges::count(service_names(), service.name) != 0) continue;
    return lacks("the service '" + service.name + "'");
  }
  const std::vector<std::string> understood = RecordedSettings::of_state(cluster);
  for (const std::string& line : manifest.settings) {
    if (std::ranges::count(understood, line) == 0) return lacks("the setting `" + line + "`");
  }
  std::uint64_t held = 0;
  for (const recovery::BackupGroup& group : manifest.groups) held |= raw(group.partitions);
  // The file of a cluster that was split names no partitions.
  const bool is_split = cluster.has_tags_without_partitions() && held == raw(consensus::kAllSlices);
  for (const recovery::BackupGroup& group : manifest.groups) {
    cluster.nodes.push_back(
        {.kind = NodeKind::kReplica,
         .partitions = is_split ? consensus::kAllPartitions : group.partitions});
  }
  return cluster;
}

std::uint64_t machine_memory_mb() {
  return static_cast<std::uint64_t>(sysconf(_SC_PHYS_PAGES) * sysconf(_SC_PAGESIZE)) >> 20U;
}

}  // namespace annulus::tools
