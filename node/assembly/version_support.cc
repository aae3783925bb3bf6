#include "node/assembly/version_support.h"

#include <algorithm>

namespace annulus::tools {

consensus::VersionSupport version_support(std::span<const ServiceVersions> services) {
  consensus::VersionSupport support{.newest =
                                        consensus::Versions::at_level(consensus::offered_level())};
  for (std::size_t i = 0; i < std::min(services.size(), consensus::kVersionedServicesMax); ++i) {
    support.oldest.of[i + 1] = services[i].oldest;
    support.newest.of[i + 1] = services[i].newest;
  }
  return support;
}

std::vector<ServiceVersions> offered_versions(const std::vector<ServiceConfig>& services) {
  std::vector<ServiceVersions> versions;
  for (const ServiceConfig& service : services) {
    const ServiceMaker* const maker = find_service(service.name);
    versions.push_back(maker == nullptr ? ServiceVersions{} : maker->versions);
  }
  return versions;
}

std::vector<ServiceVersions> versions_of(const Services& services) {
  std::vector<ServiceVersions> versions;
  for (std::size_t id = 1; id < services.size(); ++id) {
    versions.push_back(services[id] ? services[id]->supported_service_versions()
                                    : ServiceVersions{});
  }
  return versions;
}

std::string feature_levels_text() {
  return "feature levels " + std::to_string(consensus::kOldestServedLevel) + " to " +
         std::to_string(consensus::offered_level());
}

Status check_versions(const std::string& service, const ServiceVersions& versions) {
  if (versions.oldest >= 1 && versions.oldest <= versions.newest) return {};
  return Error{"service '" + service + "' has the versions " + std::to_string(versions.oldest) +
               " to " + std::to_string(versions.newest) +
               ": 'oldest' must be at least 1, and 'newest' at least 'oldest'"};
}

Status check_versions(std::span<const ServiceVersions> services) {
  for (std::size_t i = 0; i < services.size(); ++i) {
    const std::string id = std::to_string(i + 1);
    if (Status valid = check_versions(id, services[i]); !valid) return valid;
    if (i < consensus::kVersionedServicesMax || services[i].newest == 1) continue;
    return Error{"service " + id + " has versions, which only the first " +
                 std::to_string(consensus::kVersionedServicesMax) +
                 " services of a cluster can have: list it earlier, in a new cluster"};
  }
  return {};
}

Status check_versioned_services(const std::vector<ServiceConfig>& services) {
  return check_versions(offered_versions(services));
}

}  // namespace annulus::tools
