#include "services/entity/entity_combinations.h"

#include <algorithm>
#include <utility>

#include "services/entity/entity_command.h"
#include "services/kv/combinations/key_pattern.h"
#include "services/kv/table/kv_segment.h"
#include "statemachine/conditional_group.h"

namespace annulus::statemachine::entity {

void EntityCombinations::note(std::uint32_t owner, std::span<const std::string> entities) {
  DCHECK(owner < workers_.size() && !entities.empty());
  const std::uint32_t weight = workers_[owner].samples.next_weight(second());
  if (weight == 0) return;
  std::vector<std::string> patterns(entities.size());
  std::ranges::transform(entities, patterns.begin(), kv::pattern_of_key);
  add(std::move(patterns), 0, "call", weight);
}

/// All parts of a conditional group must lie in one group of replicas, also those of other
/// services.
void EntityCombinations::on_atomic_group(std::uint32_t owner, const AtomicHead& head,
                                         std::span<const AtomicCommand> parts) {
  if (!conditional(head) || has_local_conditions(head)) return;
  std::vector<std::string> entities;
  bool may_span_groups = false;
  for (const AtomicCommand& part : parts) {
    may_span_groups |= part.service != id_;
    if (part.service != id_) continue;
    const EntityCommand command(service_, part.body);
    for (const std::string& name : command.entities()) {
      entities.push_back(name);
      may_span_groups |= kv::class_of(entity_hash(name)) != kv::class_of(entity_hash(entities[0]));
    }
  }
  if (may_span_groups && !entities.empty()) note(owner, entities);
}

}  // namespace annulus::statemachine::entity
