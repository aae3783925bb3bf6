#include "tools/cli/replay/build_check.h"

#include "node/assembly/backup_build.h"

namespace annulus::tools {

BuildCheck::BuildCheck(const ClusterConfig& cluster, const BuildHistory& history)
    : cluster_(cluster) {
  for (const BuildHistory::Period& each : history.periods()) {
    periods_.push_back({each, edited_services(cluster, {&each.build, 1})});
  }
}

Status BuildCheck::begin_at(const recovery::FullBackup& full) {
  edited_since_full_ = edited_services(cluster_, full.manifest.builds);
  const auto backup = recovery::Backup::open(full.directory);
  // A backup that cannot be opened cannot be loaded either, and the load reports that.
  return backup ? expect_same_build(cluster_, *backup) : Status();
}

Status BuildCheck::admit(const consensus::Delivery& delivery) {
  if (delivery.value.noop() || delivery.value.membership()) return {};
  bool is_known = false;
  for (const CheckedPeriod& each : periods_) {
    if (!each.period.contains(delivery.instance)) continue;
    is_known = true;
    if (Status unused = expect_unused(each.edited_services, delivery); !unused) return unused;
  }
  return is_known ? Status() : expect_unused(edited_since_full_, delivery);
}

Status BuildCheck::expect_unused(const std::vector<std::uint8_t>& services,
                                 const consensus::Delivery& delivery) {
  for (const std::uint8_t& service : services) {
    if (scanner_.executes(delivery.bytes.bytes(), {&service, 1})) {
      return Error{other_build_text(cluster_, service)};
    }
  }
  return {};
}

}  // namespace annulus::tools
