// Makes a node's directory ready for the user of a service. `annulus prepare` calls this as root.
// No data is ever moved, so the units of another release find it where they left it.
#pragma once

#include <sys/types.h>

#include <string>

#include "dataplane/result.h"
#include "node/config.h"

namespace annulus::tools {

struct ServiceUser {
  std::string name;
  uid_t user;
  gid_t group;
};

/// Creates the directory of `node`, and gives it and its files to `owner`. Fails if the node would
/// mistake it for an empty disk, or if the directory seems to have another purpose.
Status prepare_data_directory(const ClusterConfig& cluster, const NodeConfig& node,
                              const ServiceUser& owner);

}  // namespace annulus::tools
