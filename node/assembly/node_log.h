// The log that an acceptor starts with: its own, a new one, or a new one in the place of that of a
// member that was taken out.
#pragma once

#include <memory>

#include "node/assembly/node.h"
#include "node/assembly/recorded_settings.h"
#include "recovery/log/acceptor_log.h"

namespace annulus::tools {

/// Of a disk cluster's acceptor.
Result<std::unique_ptr<recovery::AcceptorLog>> open_node_log(const NodeSetup& setup,
                                                             const RecordedSettings& settings);

}  // namespace annulus::tools
