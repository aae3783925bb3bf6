#include "statemachine/batch/tagged_service.h"

#include <algorithm>

namespace annulus::statemachine {

std::vector<std::byte> TagRuleSet::encode() const {
  std::vector<std::byte> encoded(sizeof(u16le) + bytes.size());
  *reinterpret_cast<u16le*>(encoded.data()) = version;
  std::ranges::copy(bytes, encoded.begin() + sizeof(u16le));
  return encoded;
}

std::optional<TagRuleSet> TagRuleSet::decode(std::span<const std::byte> encoded) {
  if (encoded.size() < sizeof(u16le) || encoded.size() > sizeof(u16le) + kTagRuleBytesMax) {
    return std::nullopt;
  }
  return TagRuleSet{*reinterpret_cast<const u16le*>(encoded.data()),
                    {encoded.begin() + sizeof(u16le), encoded.end()}};
}

}  // namespace annulus::statemachine
