// `annulus import --follow`: copies a running Redis or Valkey, the source, to a cluster, and with
// --cut-over ends that. docs/redis/following.md describes it.
#pragma once

#include "tools/cli/follow/follow_options.h"

namespace annulus::tools {

Status run_follow_command(const FollowArguments& arguments, const ImportOptions& import);

}  // namespace annulus::tools
