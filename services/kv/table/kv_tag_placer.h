// Applies tag rules to a table, and moves the keys whose class they change. A moved key keeps its
// expiry times and its watchers, and causes no event, hint or invalidation. KvService owns it.
#pragma once

#include <list>
#include <memory>
#include <vector>

#include "services/kv/table/kv_table.h"
#include "services/kv/tag_rules.h"
#include "statemachine/batch/key_move.h"

namespace annulus::statemachine::kv {

class KvTagPlacer final : public TaggedService {
 public:
  /// The arguments outlive it.
  KvTagPlacer(KvTable& table, const KeyClasses& held, const std::vector<KvTable::Owner*>& owners)
      : table_(table), held_(held), owners_(owners) {}

  bool use_tag_rules(const TagRuleSet& rules) override;
  std::unique_ptr<KeyMove> plan_move(const TagRuleSet& rules) override;
  std::vector<MeasuredTagRule> measure_tag_rules(Bytes rules,
                                                 std::uint32_t first_class) const override;

 private:
  class Move;

  const TagRules& retain(TagRules rules);

  KvTable& table_;
  const KeyClasses& held_;
  const std::vector<KvTable::Owner*>& owners_;
  /// The storage stage may still be matching a key against earlier rules, so these are not freed.
  std::list<TagRules> retained_;
};

}  // namespace annulus::statemachine::kv
