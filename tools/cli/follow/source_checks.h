// Checks that a source has all the data: it is not one shard of several, not a replica, and not a
// primary that its Sentinels have replaced. Being equal to any other source proves nothing.
#pragma once

#include <cstdint>

#include "tools/cli/follow/write_watch.h"

namespace annulus::tools {

Status expect_only_shard(RedisPort& source);
Status expect_primary(RedisPort& source);

/// Waits until a majority of the source's Sentinels, if it has any, name it as their primary in new
/// announcements. A failover needs a majority too. `sentinels_seen` is the follower's count, which
/// includes those that no longer reach the source. No Sentinel is contacted.
Status expect_named_by_sentinels(const SourceOptions& source, WriteWatch& watch,
                                 std::uint64_t sentinels_seen);

}  // namespace annulus::tools
