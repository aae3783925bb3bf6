// Which feature levels and service versions this program can run (consensus/versions.h).
#pragma once

#include <span>
#include <string>
#include <vector>

#include "consensus/versions.h"
#include "node/config.h"
#include "node/services.h"

namespace annulus::tools {

/// `services` are those with ids 1, 2 and so on.
consensus::VersionSupport version_support(std::span<const ServiceVersions> services);
/// What the program's offered services have, in the order of a configuration. One that the program
/// lacks has version 1.
std::vector<ServiceVersions> offered_versions(const std::vector<ServiceConfig>& services);
/// What the services of a replica say of themselves.
std::vector<ServiceVersions> versions_of(const Services& services);
/// Names the levels that it serves, as in "feature levels 7 to 8".
std::string feature_levels_text();

Status check_versions(const std::string& service, const ServiceVersions& versions);
/// Checks the versions of the services with ids 1, 2 and so on.
Status check_versions(std::span<const ServiceVersions> services);
/// Fails if a service has versions, and its id is too high for that.
Status check_versioned_services(const std::vector<ServiceConfig>& services);

}  // namespace annulus::tools
