// Replicas read tag rules from commands and checkpoints, and clients from replies. Commands
// also carry the keys that a rule moves to another group.
#include "services/kv/kv_key_space.h"
#include "services/kv/table/carried_keys.h"
#include "services/kv/tag_rules.h"
#include "statemachine/batch/tagged_service.h"

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  namespace kv = annulus::statemachine::kv;
  const auto input = std::as_bytes(std::span(data, size));
  const auto keys = kv::decode_carried_keys(kv::as_text(input));
  CHECK(!keys || keys->empty() == input.empty());
  const auto set = annulus::statemachine::TagRuleSet::decode(input);
  if (!set) return 0;
  const auto rules = kv::TagRules::decode(set->bytes);
  if (!rules) return 0;
  CHECK(rules->encode() == set->bytes);
  const auto found = rules->find(data[0], kv::as_text(input.subspan(data[1] % size)));
  CHECK(!found || *found < rules->rules().size());
  return 0;
}
