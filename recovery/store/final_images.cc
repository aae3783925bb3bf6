#include "recovery/store/final_images.h"

#include <algorithm>
#include <utility>

namespace annulus::recovery {

FinalImages::FinalImages(Store& store, const statemachine::UnitTable& units,
                         const StoreOptions& options, const StoreCounters& counters,
                         consensus::Instance position)
    : store_(store), units_(units), options_(options), counters_(counters), position_(position) {
  if (store_.held() < position_) store_.demand_root(position_);
}

bool FinalImages::poll(Nanos now) {
  // A root alone only saves time, so a slow disk does not get long for it.
  constexpr Nanos kRootTakesMax = 2 * kSecond;
  begun_at_ = std::min(begun_at_, now);
  if (options_.own_services.empty() &&
      (store_.held() >= position_ || now - begun_at_ >= kRootTakesMax))
    return true;
  if (failures() != failures_before_) return true;
  // Only a root tells which units have tails.
  if (store_.held() < position_) return false;
  if (!has_asked_for_images_) {
    for (const std::uint8_t service : options_.own_services) rewrite_tails(service);
    has_asked_for_images_ = true;
  }
  if (!awaited_revision_ && store_.is_rewriting()) {
    // While a peer reads the checkpoint, no image begins, and a root would change nothing.
    if (!store_.has_readers()) store_.demand_root();
    return false;
  }
  if (!awaited_revision_) awaited_revision_ = store_.next_revision() - 1;
  return store_.head().prefix.revision >= *awaited_revision_;
}

/// While a peer reads the checkpoint, the store writes only images that nobody has asked for.
bool FinalImages::take_progress() {
  const std::uint64_t written = counters_.file[StoreCounter::kSegmentsWritten].get();
  return std::exchange(extents_written_, written) != written && store_.is_rewriting() &&
         !store_.has_readers();
}

std::uint64_t FinalImages::failures() const {
  return counters_.checkpoint[CheckpointCounter::kFailed].get() +
         counters_.checkpoint[CheckpointCounter::kGivenUp].get();
}

void FinalImages::rewrite_tails(std::uint8_t service) {
  const auto [first, end] =
      units_.between(statemachine::class_id(service, 0),
                     statemachine::class_id(service, statemachine::kClassesMax - 1));
  const std::vector<StoredUnit>& stored = store_.catalog().units;
  for (std::uint32_t unit = first; unit < end; ++unit) {
    if (!stored[unit].pieces.empty()) store_.rewrite(unit);
  }
}

}  // namespace annulus::recovery
