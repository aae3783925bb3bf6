#include "node/assembly/backup_build.h"

#include <algorithm>
#include <filesystem>
#include <format>

#include "node/assembly/build_record.h"

namespace annulus::tools {
namespace {

std::string other_build_refusal(const ClusterConfig& cluster, std::uint8_t service,
                                const std::string& confirmation) {
  return std::format(
      "another build of this program has executed the recorded commands of service '{}', and this "
      "one might change their results. Use that build, or one with a new version of the service. "
      "If this build executes them in the same way, confirm that: {}",
      cluster.services.at(service - 1).name, confirmation);
}

std::string confirmation_by_flag() { return std::string("add ") + kAcceptBuildFlag; }

Status check_tails(const ClusterConfig& cluster, const recovery::Backup& backup,
                   const std::string& confirmation) {
  const std::vector<std::uint8_t> edited = edited_services(cluster, backup.manifest().builds);
  if (edited.empty()) return {};
  for (const recovery::BackupGroup& group : backup.manifest().groups) {
    const auto root = backup.root(group);
    if (!root) continue;  // It cannot be loaded either, and the load reports that.
    for (const std::uint8_t service : edited) {
      if (!root->has_tail_of(service)) continue;
      return Error{backup.directory() + ": " + other_build_refusal(cluster, service, confirmation)};
    }
  }
  return {};
}

}  // namespace

std::vector<std::uint8_t> edited_services(const ClusterConfig& cluster,
                                          std::span<const recovery::ProgramBuild> builds) {
  std::vector<std::uint8_t> services = own_service_ids(cluster);
  if (services.empty()) return services;
  std::erase_if(services, [builds, own = own_build(cluster)](std::uint8_t service) {
    return std::ranges::all_of(builds,
                               [&](const auto& each) { return own.may_replay(each, service); });
  });
  return services;
}

std::string other_build_text(const ClusterConfig& cluster, std::uint8_t service) {
  return other_build_refusal(cluster, service, confirmation_by_flag());
}

Status expect_same_build(const ClusterConfig& cluster, const recovery::Backup& backup) {
  return check_tails(cluster, backup, confirmation_by_flag());
}

Status expect_accepted_build(const ClusterConfig& cluster, const recovery::Backup& backup) {
  const std::string path = backup.directory() + "/" + acceptance_file_name(backup.manifest());
  if (std::error_code ignored; std::filesystem::exists(path, ignored)) return {};
  return check_tails(cluster, backup, "create the empty file " + path);
}

std::string acceptance_file_name(const recovery::Manifest& manifest) {
  return std::format("accepted-{:016x}", manifest.checksum() ^ own_build_id());
}

}  // namespace annulus::tools
