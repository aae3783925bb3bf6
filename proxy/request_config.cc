// CONFIG SET, for the few parameters that are part of the replicated state.
#include <algorithm>
#include <charconv>
#include <string>
#include <utility>

#include "proxy/request.h"

namespace annulus::proxy {
namespace {

/// Parses a size as Redis writes it: "1000", "64mb" or "1G".
bool parse_bytes(std::string_view text, std::int64_t& bytes) {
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

}  // namespace

std::string_view Request::prepare_config_set(Strings arguments) {
  if (arguments.size() != 4) return "ERR CONFIG SET takes one parameter and its value at a time";
  const std::string_view name = arguments[2];
  if (equals_ignoring_case(name, "cluster-time")) {
    if (!equals_ignoring_case(arguments[3], "now")) {
      return "ERR cluster-time can only be set to 'now', which is the time on this proxy's machine";
    }
    native_.request = {.op = statemachine::kv::KvOp::kSetOffset,
                       .first = time_.offset_to_machine()};
    finish_kv();
    shape_ = ReplyShape::kOffset;
    return {};
  }
  const bool btree = equals_ignoring_case(name, "btree-maxmemory") && services_.btree != 0;
  if (!btree && !equals_ignoring_case(name, "maxmemory")) {
    return native_.error("ERR Unknown option or number of arguments for CONFIG SET - '" +
                         std::string(name.substr(0, 48)) +
                         "'; only maxmemory, btree-maxmemory and cluster-time can be set");
  }
  std::int64_t bytes = 0;
  if (!parse_bytes(arguments[3], bytes)) {
    return "ERR CONFIG SET failed (possibly related to argument 'maxmemory') - argument must be a "
           "memory value";
  }
  service_ = statemachine::kSystemService;
  limit_ = {.action = statemachine::LimitAction::kRequest,
            .service = btree ? services_.btree : services_.kv,
            .bytes = static_cast<std::uint64_t>(bytes)};
  flags_ = 0;
  shape_ = ReplyShape::kLimit;
  body_bytes_ = sizeof(limit_);
  return {};
}

}  // namespace annulus::proxy
