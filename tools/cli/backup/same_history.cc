#include "tools/cli/backup/same_history.h"

#include <algorithm>

#include "statemachine/storage/engine_state.h"

namespace annulus::tools {

/// Sessions are numbered in the order in which they are opened. One that is open now, and whose
/// number the earlier state had given out, was therefore open then. Its opener's epoch differs at
/// each start of a client.
bool may_descend_from(const ClusterConfig& cluster, const recovery::GroupRoot& later,
                      const recovery::GroupRoot& earlier) {
  const statemachine::SessionOptions options{.sessions_max = cluster.limits.sessions,
                                             .segments_max = cluster.limits.session_memory_mb,
                                             .partial = cluster.partitions > 1};
  statemachine::EngineState now(options, {});
  statemachine::EngineState then(options, {});
  if (!now.load(later.directory) || !then.load(earlier.directory)) return true;
  const std::uint64_t opened_then = then.sessions.ever_opened();
  const auto fits = [&](const statemachine::SessionRecord& session) {
    const std::uint64_t id = session.id.get();
    if (id == 0 || session_ordinal(id, opener_of(session)) > opened_then) return true;
    const statemachine::SessionRecord* const before = then.sessions.find(id);
    return before != nullptr && before->opener_epoch.get() == session.opener_epoch.get();
  };
  return now.sessions.ever_opened() >= opened_then &&
         std::ranges::all_of(now.sessions.records(), fits);
}

}  // namespace annulus::tools
