// Gives the keys and fields of a cluster their real expiry times at the cut-over; see
// held_expiry.h. `writer` must own the bookmark.
#pragma once

#include "tools/cli/follow/fenced_writer.h"
#include "tools/cli/migrate/rdb_file.h"

namespace annulus::tools {

/// Takes the times from a snapshot that the cluster equals, which corrects those that Redis 6 has
/// sent as relative ones. It also sets how many entries each consumer group has read, which Redis
/// 7.0 does not send to replicas, and from which XINFO computes a group's lag.
Status release_expiry(const RdbFile& snapshot, FencedWriter& writer);

/// Takes the times from the cluster. It may be repeated after a failure of either function.
Status release_expiry(FencedWriter& writer);

}  // namespace annulus::tools
