#include "statemachine/batch/write_demand.h"

#include <algorithm>
#include <bit>

#include "statemachine/conditional_group.h"

namespace annulus::statemachine {

void add_charge(std::vector<Charge>& charges, const Charge& more) {
  const auto sum = std::ranges::find(charges, more.service, &Charge::service);
  if (sum == charges.end()) return charges.push_back(more);
  sum->uses_headroom &= more.uses_headroom;
  sum->partitions = consensus::PartitionMask{raw(sum->partitions) | raw(more.partitions)};
  sum->bytes += more.bytes;
}

/// Returns whether the part needs all of its keys in one group.
bool DemandFinder::add_part(const AtomicCommand& part) {
  const OwnedService* const owned = router_.owned(part.service);
  const CommandBound bound = owned != nullptr ? owned->bound_of({nullptr, part.body})
                                              : CommandBound{.writes = !router_.only_reads(part)};
  const PartitionNeeds needs = layout_.needs(part.service, part.body);
  demand_.is_bounded &= bound.is_bounded;
  if (!bound.writes) return needs.are_dependent;
  demand_.written = consensus::PartitionMask{raw(demand_.written) | raw(needs.partitions)};
  std::uint64_t bytes = bound.growth;
  if (!bound.extended_key.empty()) {
    std::uint64_t& charged = sizes_[{part.service, bound.space, bound.extended_key}];
    bytes -= std::min(bytes, charged);
    charged += bytes;
  }
  if (bytes != 0) {
    add_charge(demand_.charges, {part.service, bound.uses_headroom, needs.partitions, bytes});
  }
  return needs.are_dependent;
}

const WriteDemand& DemandFinder::find(const AtomicCommand& write, bool is_of_named_session) {
  sizes_.clear();
  demand_.charges.clear();
  demand_ = {.charges = std::move(demand_.charges)};
  const auto parts = router_.parts_of(write);
  if (!parts) return demand_;
  const bool is_group = write.service == kSystemService;
  const AtomicHead head =
      is_group ? *reinterpret_cast<const AtomicHead*>(write.body.data()) : AtomicHead{};
  bool is_dependent = conditional(head) && !has_local_conditions(head);
  for (const AtomicCommand& part : *parts) is_dependent |= add_part(part);
  // A dependent write is refused unless one group holds all of its keys.
  const bool may_be_shared = !is_dependent && std::popcount(raw(demand_.written)) > 1;
  // The sender of a group with local conditions finds out itself whether all have executed it.
  const bool is_admissible = demand_.is_bounded || has_local_conditions(head);
  const bool can_fail = is_group || !demand_.charges.empty();
  demand_.needs_credit = can_fail && (is_of_named_session || (may_be_shared && is_admissible));
  demand_.needs_one_group = may_be_shared && !is_admissible && all_or_nothing(head);
  return demand_;
}

}  // namespace annulus::statemachine
