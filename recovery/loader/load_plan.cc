#include "recovery/loader/load_plan.h"

#include <algorithm>
#include <utility>

namespace annulus::recovery {
namespace {

using consensus::Instance;

bool can_give(const Source& source, std::uint32_t unit) {
  return source.catalog != nullptr && !source.unusable.contains(unit);
}

/// Adds the source's intact pieces that follow `at`, and returns how far they lead.
Instance add_pieces(Source& source, std::uint32_t unit, Instance at, Instance target,
                    std::vector<PlannedRead>& plan) {
  const StoredUnit& stored = source.catalog->units[unit];
  if (Instance{stored.record.image_instance.get()} > at || !stored.is_stored) return at;
  Instance reach = std::min(source.catalog->through, target);
  for (const Extent& piece : stored.pieces) {
    if (piece.through() > at && source.damaged.contains(piece.offset)) {
      reach = std::min(reach, Instance{piece.after.get()});
    }
  }
  if (reach <= at) return at;
  for (const Extent& piece : stored.pieces) {
    if (piece.through() > at && Instance{piece.after.get()} < reach) {
      plan.push_back({&source, piece, at, reach});
    }
  }
  return reach;
}

}  // namespace

std::optional<LoadPlan> plan_load(std::uint32_t unit, Instance target,
                                  std::span<Source* const> sources, bool may_mix) {
  for (Source* const base : sources) {
    if (!can_give(*base, unit)) continue;
    const StoredUnit& stored = base->catalog->units[unit];
    Instance at{stored.record.image_instance.get()};
    const auto is_damaged = [base](const Extent& each) {
      return base->damaged.contains(each.offset);
    };
    if (!stored.is_stored || std::max(at, Instance{stored.record.answers_from.get()}) > target ||
        std::ranges::any_of(stored.image, is_damaged)) {
      continue;
    }
    std::vector<PlannedRead> plan;
    for (const Extent& extent : stored.image) plan.push_back({base, extent});
    at = add_pieces(*base, unit, at, target, plan);
    for (std::size_t i = 0; may_mix && at < target && i < sources.size(); ++i) {
      if (!can_give(*sources[i], unit)) continue;
      const Instance reached = add_pieces(*sources[i], unit, at, target, plan);
      // An earlier source may go on from there.
      if (std::exchange(at, reached) != reached) i = ~std::size_t{0};
    }
    if (at == target) return LoadPlan{base, std::move(plan)};
  }
  return {};
}

}  // namespace annulus::recovery
