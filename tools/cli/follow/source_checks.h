// Checks that a source has all the data: it is not one shard of several, not a replica, and not a
// primary that its Sentinels have replaced. Being equal to any other source proves nothing.
#pragma once

#include <cstdint>
#include <optional>

#include "tools/cli/follow/bookmark.h"
#include "tools/cli/follow/write_watch.h"

namespace annulus::tools {

Status expect_only_shard(RedisPort& source);
Status expect_primary(RedisPort& source);
/// Fails unless the source has had every write up to `copied`, which the cluster has. If it has
/// sent a snapshot, that must have had them too.
Status expect_same_history(RedisPort& source, const StreamPosition& copied,
                           const std::optional<StreamPosition>& snapshot);

/// Waits until a majority of the source's Sentinels, if it has any, name it as their primary in new
/// announcements. A failover needs a majority too. `sentinels_seen` is the follower's count, which
/// includes those that no longer reach the source. No Sentinel is contacted.
Status expect_named_by_sentinels(const SourceOptions& source, WriteWatch& watch,
                                 std::uint64_t sentinels_seen);

}  // namespace annulus::tools
