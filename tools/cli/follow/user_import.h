// `annulus import --users`: copies the users of a running server or of an ACL file to a cluster, in
// one change of its settings. docs/redis/users.md describes it.
#pragma once

#include "tools/cli/follow/follow_options.h"

namespace annulus::tools {

/// `source.url` may also be the path of a file. Unless `is_forced`, it refuses to open the cluster
/// to clients without a password, and to lock out the user of `cluster`.
Status import_users(const FollowArguments& source, const RedisPortOptions& cluster, bool is_forced);

}  // namespace annulus::tools
