#include "services/replayed/level2_command_price.h"

#include <algorithm>
#include <array>

#include "services/redis/strings/lcs.h"

namespace annulus::statemachine::kv::redis::lua {
namespace {

/// Their work follows the size of strings, which shows neither in items nor in the reply.
constexpr auto kStringScanners = std::to_array<std::string_view>(
    {"bitcount", "bitfield", "bitop", "bitpos", "copy", "move", "pfcount", "pfmerge", "rename",
     "renamenx", "setbit", "setrange"});

}  // namespace

Level2CommandPrice::Level2CommandPrice(Keyspace& keys, const CommandInfo& command,
                                       Arguments arguments)
    : keys_(keys),
      command_(command),
      arguments_(arguments),
      scanning_before_(price_of_scanning()),
      items_before_(keys.owner().item_accesses) {}

std::uint64_t Level2CommandPrice::total(std::size_t reply_bytes) {
  constexpr std::uint64_t kItemPrice = 8;
  const std::uint64_t items = keys_.owner().item_accesses - items_before_;
  // A few bytes of arguments can make a long string, and a command can remove what it has read.
  const std::uint64_t scanning = std::max(scanning_before_, price_of_scanning());
  return kBase + kItemPrice * items + scanning + reply_bytes / 16;
}

std::uint64_t Level2CommandPrice::price_of_scanning() {
  constexpr std::uint64_t kKeySpacePrice = 100'000;
  // These sort the keys of a segment, however few of them they visit.
  constexpr std::uint64_t kSegmentPrice = 400;
  const std::string_view name = command_.name;
  if (name == "keys" || name == "swapdb" || name.starts_with("flush")) return kKeySpacePrice;
  if (name == "scan" || name == "randomkey") return kSegmentPrice;
  if (name == "lcs") {
    const std::uint64_t cells =
        (string_bytes(arguments_[1]) + 1) * (string_bytes(arguments_[2]) + 1);
    return std::min(cells, kLcsCellsMax) / 4;
  }
  if (std::ranges::find(kStringScanners, name) == kStringScanners.end()) return 0;
  std::uint64_t bytes = 0;
  for_each_key(command_, arguments_, [&](const Key& key) { bytes += string_bytes(key); });
  return bytes / 128;
}

/// Returns 0 unless the key is a string that the script may touch.
std::uint64_t Level2CommandPrice::string_bytes(const Key& key) {
  const bool is_string = keys_.may_access(key) && keys_.type_of(key) == KvType::kString;
  return is_string ? keys_.string(key).size() : 0;
}

}  // namespace annulus::statemachine::kv::redis::lua
