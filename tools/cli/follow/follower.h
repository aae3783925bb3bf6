// Keeps a cluster equal to a running source: it loads a snapshot when it has to, applies the
// source's stream, and prints the lag. All that it needs to resume is in the cluster's bookmark, so
// it handles no signals and may be killed at any time.
#pragma once

#include "tools/cli/follow/fenced_writer.h"
#include "tools/cli/follow/follow_options.h"

namespace annulus::tools {

/// Returns success only when a cut-over has ended it.
Status follow_source(const FollowOptions& options, FencedWriter& writer);

}  // namespace annulus::tools
