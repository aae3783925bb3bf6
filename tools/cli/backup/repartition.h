// `annulus backup repartition`: converts the backup of a cluster with one partition into a backup
// from which a cluster with several partitions, or with `hash_tags`, can be restored.
#pragma once

#include <string>

#include "dataplane/result.h"

namespace annulus::tools {

struct RepartitionArguments {
  std::string from;
  std::string to;
  std::string file;  // the configuration of the new cluster
  std::string release;
  bool accepts_build = false;
};

/// It needs as much memory as a replica, and leaves the backup in `from` as it is.
Status repartition_backup(const RepartitionArguments& arguments);

}  // namespace annulus::tools
