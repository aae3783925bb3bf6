// CONFIG SET, for the few parameters that are part of the replicated state.
#include <algorithm>
#include <charconv>
#include <cstdio>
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
  kv_.key = {};
  if (equals_ignoring_case(name, "cluster-time")) {
    if (!equals_ignoring_case(arguments[3], "now")) {
      return "ERR cluster-time can only be set to 'now', which is the time on this proxy's machine";
    }
    kv_.op = statemachine::kv::KvOp::kSetOffset;
    kv_.first = time_.offset_to_machine();
    shape_ = ReplyShape::kOffset;
    return finish_kv();
  }
  const bool btree = equals_ignoring_case(name, "btree-maxmemory") && services_.btree != 0;
  if (!btree && !equals_ignoring_case(name, "maxmemory")) {
    const int length = std::snprintf(
        error_.data(), error_.size(),
        "ERR Unknown option or number of arguments for CONFIG SET - '%.*s'; only maxmemory, "
        "btree-maxmemory and cluster-time can be set",
        static_cast<int>(std::min<std::size_t>(name.size(), 48)), name.data());
    return {error_.data(), static_cast<std::size_t>(length)};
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
