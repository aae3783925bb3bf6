#include "recovery/store/upgrade_images.h"

#include <algorithm>
#include <numeric>

#include "statemachine/storage/engine_state.h"

namespace annulus::recovery {

std::uint64_t count_service_upgrades(const consensus::Versions& versions) {
  return std::accumulate(versions.of.begin() + 1, versions.of.end(), std::uint64_t{0}) -
         consensus::kVersionedServicesMax;
}

Nanos UpgradeImages::poll(std::uint64_t upgrades, Nanos now) {
  if (upgrades <= upgrades_stored_) return kNever;
  if (now < check_at_) return check_at_;
  check_at_ = now + kCheckInterval;
  if (store_.has_readers()) return check_at_;
  if (rewrite_older_tails(upgrades)) {
    awaited_revision_ = 0;
  } else if (awaited_revision_ == 0) {
    // A start falls back to the previous root if the newest is damaged.
    awaited_revision_ = store_.next_revision();
  } else if (store_.head().prefix.revision >= awaited_revision_) {
    upgrades_stored_ = upgrades;
    awaited_revision_ = 0;
    return kNever;
  }
  store_.demand_root();
  return check_at_;
}

/// Returns false if a restart from the catalog would replay nothing from before the upgrades. A
/// replica refuses the tail of any service that is from the time of a retired version.
bool UpgradeImages::rewrite_older_tails(std::uint64_t upgrades) {
  const Catalog& catalog = store_.catalog();
  const auto history = statemachine::EngineState::history_in(catalog.directory);
  const auto upgrade = std::ranges::find_if(history.upgrades(), [upgrades](const auto& each) {
    return count_service_upgrades(consensus::from_wire(each.versions)) >= upgrades;
  });
  if (upgrade == history.upgrades().end() || store_.is_rewriting()) return true;
  for (std::uint32_t unit = 0; unit < catalog.units.size(); ++unit) {
    const std::vector<Extent>& pieces = catalog.units[unit].pieces;
    if (!pieces.empty() && pieces.front().after + 1 < upgrade->instance) store_.rewrite(unit);
  }
  return store_.is_rewriting();
}

}  // namespace annulus::recovery
