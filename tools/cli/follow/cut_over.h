// Ends the following of a source whose writers have stopped. It waits for the follower, compares
// both sides, takes over the bookmark, gives the keys their real expiry times, and deletes the
// bookmark. It changes nothing unless both sides are equal, and may be repeated after a failure.
#pragma once

#include "tools/cli/follow/fenced_writer.h"
#include "tools/cli/follow/follow_options.h"

namespace annulus::tools {

Status cut_over(const FollowOptions& options, FencedWriter& writer);

}  // namespace annulus::tools
