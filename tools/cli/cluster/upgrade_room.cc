#include "tools/cli/cluster/upgrade_room.h"

#include <format>

#include "statemachine/execution/memory_limit.h"

namespace annulus::tools {

Status check_room_for_upgrade(const ClusterReport& report, consensus::Rules target) {
  if (!target.weighs_expiry_index() || report.members.versions.rules().weighs_expiry_index()) {
    return {};
  }
  for (const NodeReport& node : report.nodes) {
    if (node.kind != NodeKind::kReplica || !node.is_member()) continue;
    const std::string stays =
        std::format("the cluster stays at feature level {}: ", report.members.versions.level());
    if (node.standing == NodeState::kRecovers) {
      return Error{stays + node.display_name() +
                   " is still loading its data, so it cannot tell whether that fits the memory "
                   "limit after the upgrade. Try again when it serves"};
    }
    for (const auto& [service, store] : node.told.stores) {
      const std::uint64_t needed = store.used_bytes + store.uncounted_bytes;
      if (store.uncounted_bytes == 0 || store.can_evict || needed <= store.limit_bytes) continue;
      return Error{std::format(
          "{}from level {} on, each key with a TTL also counts its place in an index, so the store "
          "'{}' of {} would exceed its limit of {} MiB and refuse writes. Delete keys, or raise "
          "the limit to at least {} MiB, with memory_mb in [[services]] or CONFIG SET maxmemory",
          stays, target.level, service, node.display_name(),
          statemachine::to_mebibytes(store.limit_bytes), statemachine::to_mebibytes(needed))};
    }
  }
  return {};
}

}  // namespace annulus::tools
