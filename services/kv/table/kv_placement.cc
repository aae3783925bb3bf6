#include "services/kv/table/kv_placement.h"

#include "services/kv/kv_key_space.h"
#include "services/kv/tag_rules.h"

namespace annulus::statemachine::kv {

[[gnu::noinline]] std::uint64_t hash_under_rules(const TagRules& rules, Bytes key) {
  const std::uint64_t hash = hash_with_class_of_tag(key);
  const auto rule = rules.find(space_of(as_text(key)), name_of(as_text(key)));
  return rule ? std::uint64_t{rules.class_of_rule(*rule)} << 56U | (hash << 8U >> 8U) : hash;
}

}  // namespace annulus::statemachine::kv
