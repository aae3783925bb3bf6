#include "proxy/protocol/commands/memory_value.h"

#include <algorithm>
#include <charconv>
#include <utility>

#include "proxy/protocol/commands/command_table.h"

namespace annulus::proxy {

bool parse_memory_value(std::string_view text, std::int64_t& bytes) {
  constexpr std::pair<std::string_view, std::int64_t> kUnits[] = {
      {"", 1},          {"b", 1},        {"k", 1'000},         {"kb", 1 << 10},
      {"m", 1'000'000}, {"mb", 1 << 20}, {"g", 1'000'000'000}, {"gb", 1 << 30}};
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), bytes);
  if (error != std::errc{} || text.starts_with('-')) return false;
  const std::string_view unit = text.substr(static_cast<std::size_t>(end - text.data()));
  const auto* const known = std::ranges::find_if(
      kUnits, [unit](const auto& each) { return equals_ignoring_case(unit, each.first); });
  return known != std::end(kUnits) && !__builtin_mul_overflow(bytes, known->second, &bytes);
}

}  // namespace annulus::proxy
