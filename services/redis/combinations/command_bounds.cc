#include "services/redis/combinations/command_bounds.h"

#include <algorithm>
#include <array>

#include "consensus/membership/partitions.h"

namespace annulus::statemachine::kv::redis {
namespace {

/// The removal of a range counts as bounded, because earlier commands have paid for each item.
constexpr auto kBoundedCommands = std::to_array<std::string_view>({
    "bitfield",
    "blmove",
    "blpop",
    "brpop",
    "brpoplpush",
    "flushall",
    "flushdb",
    "geoadd",
    "geodist",
    "geohash",
    "geopos",
    "lindex",
    "lmove",
    "lset",
    "ltrim",
    "msetex",
    "object|encoding",
    "pfcount",
    "rpoplpush",
    "xgroup|create",
    "xgroup|createconsumer",
    "xgroup|setid",
    "xtrim",
    "zremrangebylex",
    "zremrangebyrank",
    "zremrangebyscore",
});
static_assert(std::ranges::is_sorted(kBoundedCommands));

/// Each of these commands writes the same scripts, libraries or budgets in every group. Proxies
/// store the texts of EVAL wherever there is room, which needs no agreement.
bool changes_every_copy(const CommandInfo& command) {
  return command.has(kAllPartitions) && command.has(kWrites) &&
         (command.has(kDenyOom) || !command.has(kInternal));
}

/// For a bounded command that reserves its memory only when it runs.
std::uint64_t reserved_growth(const ParsedBody& parsed) {
  constexpr std::uint64_t kInternalKeyWeight = 256;
  const CommandInfo& command = parsed.command();
  if (!command.has(kAllPartitions) || !command.has(kDenyOom)) {
    return kInternalKeyWeight + growth_by_size(parsed.arguments());
  }
  return consensus::kPartitionsMax * (kInternalKeyWeight + library_weight_max(parsed.arguments()));
}

}  // namespace

bool is_listed_as_bounded(const CommandInfo& command) {
  return changes_every_copy(command) || std::ranges::binary_search(kBoundedCommands, command.name);
}

std::uint64_t library_weight_max(Arguments arguments) {
  // The payload of FUNCTION RESTORE may be compressed.
  const std::uint64_t factor = equals_ignoring_case(arguments[0], "function") ? 4 : 16;
  return factor * body_bytes(arguments) + (16U << 10U);
}

CommandBound bound_of(const ParsedBody& parsed) {
  const CommandInfo& command = parsed.command();
  CommandBound bound{
      .growth = parsed.growth(),
      .writes = command.has(kWrites),
      .uses_headroom = command.may_use_headroom(Rules{}),
      .is_bounded = !parsed.notifies() && is_bounded(command, parsed.arguments().size())};
  if (command.name == "pfadd" || command.name == "bitfield") {
    bound.extended_key = parsed.arguments()[1];
    bound.space = parsed.head().database;
  }
  if (bound.growth != kUnboundedGrowth) return bound;
  bound.is_bounded &= command.has(kAllPartitions) || command.group == "pubsub";
  bound.growth = bound.is_bounded ? reserved_growth(parsed) : growth_by_size(parsed.arguments());
  return bound;
}

}  // namespace annulus::statemachine::kv::redis
