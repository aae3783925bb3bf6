#include "services/redis/command.h"

#include <algorithm>

#include "services/redis/numbers.h"

namespace annulus::statemachine::kv::redis {

Arguments counted_keys(Arguments arguments, std::size_t index) {
  std::int64_t count = 0;
  if (index >= arguments.size() || !parse_integer(arguments[index], count) || count < 0 ||
      static_cast<std::uint64_t>(count) >= arguments.size() - index) {
    return {};
  }
  return arguments.subspan(index + 1, static_cast<std::size_t>(count));
}

void add_counted_keys(Arguments arguments, std::size_t index, std::vector<Key>& keys) {
  for (const std::string_view name : counted_keys(arguments, index)) keys.emplace_back(name);
}

bool equals_ignoring_case(std::string_view a, std::string_view b) {
  const auto lower = [](char c) { return c >= 'A' && c <= 'Z' ? static_cast<char>(c + 32) : c; };
  return std::ranges::equal(a, b, {}, lower, lower);
}

}  // namespace annulus::statemachine::kv::redis
