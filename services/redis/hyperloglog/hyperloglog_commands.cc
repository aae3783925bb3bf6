// The commands for HyperLogLogs. PFCOUNT is a read, so it does not cache its estimate in the
// string.
#include <algorithm>
#include <array>

#include "services/redis/call.h"
#include "services/redis/families.h"
#include "services/redis/hyperloglog/hyperloglog.h"

namespace annulus::statemachine::kv::redis {
namespace {

/// An absent key gives an empty one. Replies with an error if it returns nothing.
std::optional<HyperLogLog> read_hyperloglog(Call& call, std::size_t index) {
  const std::optional<KvType> type = call.keys().type_of(call[index]);
  if (!type) return HyperLogLog();
  if (type != KvType::kString) {
    call.error(kWrongTypeError);
    return std::nullopt;
  }
  const KvValue value = call.keys().string(call[index]);
  std::string text;
  value.for_each_part(0, std::min<std::size_t>(value.size(), HyperLogLog::kValidBytesMax + 1),
                      [&text](Bytes part) { text += as_text(part); });
  if (!HyperLogLog::is_recognized(text)) {
    call.error("WRONGTYPE Key is not a valid HyperLogLog string value.");
    return std::nullopt;
  }
  std::optional<HyperLogLog> result = HyperLogLog::decode(std::move(text));
  if (!result) call.error("INVALIDOBJ Corrupted HLL object detected");
  return result;
}

std::optional<HyperLogLog> merge_hyperloglogs(Call& call) {
  std::optional<HyperLogLog> merged = read_hyperloglog(call, 1);
  for (std::size_t i = 2; merged && i < call.size(); ++i) {
    const std::optional<HyperLogLog> next = read_hyperloglog(call, i);
    if (!next) return std::nullopt;
    merged->merge(*next);
  }
  return merged;
}

void write_hyperloglog(Call& call, HyperLogLog& counter) {
  call.keys().set_string(call[1], counter.encode(), call.keys().expiry_of(call[1]));
  call.notify(kStringEvents, "pfadd", call[1]);
}

void pfadd(Call& call) {
  std::optional<HyperLogLog> counter = read_hyperloglog(call, 1);
  if (!counter) return;
  bool is_changed = !call.keys().type_of(call[1]);
  for (std::size_t i = 2; i < call.size(); ++i) is_changed |= counter->add(call[i]);
  if (is_changed) write_hyperloglog(call, *counter);
  call.reply().integer(is_changed ? 1 : 0);
}

void pfcount(Call& call) {
  if (const auto merged = merge_hyperloglogs(call)) call.reply().count(merged->estimate());
}

void pfmerge(Call& call) {
  std::optional<HyperLogLog> merged = merge_hyperloglogs(call);
  if (!merged) return;
  write_hyperloglog(call, *merged);
  call.reply().ok();
}

/// A single element can turn the sparse form into the dense one.
std::uint32_t hyperloglog_growth(Arguments /*arguments*/) {
  return Call::kNewKeyGrowth + HyperLogLog::kDenseBytes;
}

// clang-format off
constexpr auto kHyperLogLogCommands = std::to_array<CommandInfo>({
    {"pfadd", -2, kWrites | kDenyOom | kFast, kFirstKey, pfadd, "2.8.9", "hyperloglog",
     "Add elements to a HyperLogLog, and tell whether it has changed", hyperloglog_growth},
    {"pfcount", -2, kReads | kCombinesKeys, kOnlyKeys, pfcount, "2.8.9", "hyperloglog",
     "Estimate how many different elements were added to some HyperLogLogs"},
    {"pfmerge", -2, kWrites | kDenyOom | kRevealsContent | kStoresInFirstKey | kCombinesKeys,
     kOnlyKeys, pfmerge, "2.8.9", "hyperloglog", "Merge HyperLogLogs into the first one",
     hyperloglog_growth},
});
// clang-format on

}  // namespace

std::span<const CommandInfo> hyperloglog_commands() { return kHyperLogLogCommands; }

}  // namespace annulus::statemachine::kv::redis
