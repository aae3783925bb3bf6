// The commands that take members from an end of a sorted set, with or without waiting for one.
#include <algorithm>
#include <array>
#include <vector>

#include "services/redis/families.h"
#include "services/redis/keys/put_back.h"
#include "services/redis/sorted_sets/sorted_set_calls.h"

namespace annulus::statemachine::kv::redis {
namespace {

RankSpan span_at_end(const SortedSet& set, bool is_highest, std::int64_t wanted) {
  const std::uint64_t count = std::min(static_cast<std::uint64_t>(wanted), set.size());
  return {is_highest ? set.size() - count : 0, count, is_highest};
}

void notify_popped(Call& call, std::string_view key, bool is_highest) {
  call.notify(kSortedSetEvents, is_highest ? "zpopmax" : "zpopmin", key);
}

void pop_members(Call& call, std::string_view key, SortedSet& set, const RankSpan& span,
                 ScoreStyle style) {
  write_members(call.reply(), set, span, style);
  if (call.reply().overflowed()) return;
  set.erase(span.first, span.count);
  if (span.count != 0) notify_popped(call, key, span.is_reversed);
}

bool parse_at_least(Call& call, std::size_t index, std::int64_t least, std::int64_t& value,
                    std::string_view error) {
  if (parse_integer(call[index], value) && value >= least) return true;
  call.error(error);
  return false;
}

void zpop(Call& call, bool is_highest) {
  if (call.size() > 3) return call.error(kSyntaxError);
  const bool has_count = call.size() == 3;
  std::int64_t count = 1;
  if (has_count &&
      !parse_at_least(call, 2, 0, count, "ERR value is out of range, must be positive")) {
    return;
  }
  std::optional<SortedSet> set = open_sorted_set(call, 1);
  if (!set) return;
  pop_members(call, call[1], *set, span_at_end(*set, is_highest, count),
              has_count ? usual_score_style(call.reply(), true) : ScoreStyle::kFlat);
}

void zpopmin(Call& call) { zpop(call, false); }
void zpopmax(Call& call) { zpop(call, true); }

/// Calls `pop(key, set)` for the first set with members among the arguments from `first` to before
/// `end`. If there is none, a command with a timeout waits.
template <typename Pop>
void pop_from_first_sorted_set(Call& call, std::size_t first, std::size_t end,
                               std::optional<std::uint64_t> timeout_ms, const Pop& pop) {
  for (std::size_t i = first; i < end; ++i) {
    if (call.waits_past(i, KvType::kSortedSet)) continue;
    std::optional<SortedSet> set = open_sorted_set(call, i);
    if (!set) return;
    if (set->empty()) continue;
    write_expiry_note(call, call[i]);
    return pop(call[i], *set);
  }
  if (!timeout_ms || !call.block(*timeout_ms)) call.reply().null_array();
}

void bzpop(Call& call, bool is_highest) {
  std::uint64_t timeout_ms = 0;
  if (!call.timeout(call.size() - 1, timeout_ms)) return;
  Output& reply = call.reply();
  const auto pop = [&](std::string_view key, SortedSet& set) {
    const std::uint64_t rank = is_highest ? set.size() - 1 : 0;
    reply.array(3);
    reply.bulk(key);
    write_member(reply, set.at(rank), ScoreStyle::kFlat);
    if (reply.overflowed()) return;
    set.erase(rank);
    notify_popped(call, key, is_highest);
  };
  pop_from_first_sorted_set(call, 1, call.size() - 1, timeout_ms, pop);
}

void bzpopmin(Call& call) { bzpop(call, false); }
void bzpopmax(Call& call) { bzpop(call, true); }

/// Executes ZMPOP and BZMPOP.
void zmpop(Call& call) {
  const bool blocks = call.command().has(kBlocking);
  const std::size_t first_key = blocks ? 3 : 2;
  std::int64_t keys = 0;
  if (!parse_at_least(call, first_key - 1, 1, keys, "ERR numkeys should be greater than 0")) return;
  const std::size_t side = first_key + static_cast<std::size_t>(keys);
  const bool is_highest = call.is(side, "max");
  if (!is_highest && !call.is(side, "min")) return call.error(kSyntaxError);
  std::int64_t count = 1;
  const bool has_count = call.is(side + 1, "count") && side + 2 < call.size();
  if (has_count &&
      !parse_at_least(call, side + 2, 1, count, "ERR count should be greater than 0")) {
    return;
  }
  if (call.size() != side + (has_count ? 3 : 1)) return call.error(kSyntaxError);
  std::optional<std::uint64_t> timeout_ms;
  if (blocks && !call.timeout(1, timeout_ms.emplace())) return;
  const auto pop = [&](std::string_view key, SortedSet& set) {
    call.reply().array(2);
    call.reply().bulk(key);
    pop_members(call, key, set, span_at_end(set, is_highest, count), ScoreStyle::kPaired);
  };
  pop_from_first_sorted_set(call, first_key, side, timeout_ms, pop);
}

void zmpop_keys(Arguments arguments, std::vector<Key>& keys) {
  add_counted_keys(arguments, 1, keys);
}
void bzmpop_keys(Arguments arguments, std::vector<Key>& keys) {
  add_counted_keys(arguments, 2, keys);
}

constexpr std::uint32_t kBlocksOnSortedSet = kBlocking | kInScriptsSinceLevel4;

// clang-format off
constexpr auto kSortedSetPopCommands = std::to_array<CommandInfo>({
    {"zpopmin", -2, kWrites | kFast | kRevealsContent, kFirstKey, zpopmin, "5.0.0", "sorted-set",
     "Remove and return the members with the lowest scores"},
    {"zpopmax", -2, kWrites | kFast | kRevealsContent, kFirstKey, zpopmax, "5.0.0", "sorted-set",
     "Remove and return the members with the highest scores"},
    {"bzpopmin", -3, kWrites | kFast | kBlocksOnSortedSet | kRevealsContent, {1, -2, 1},
     bzpopmin, "5.0.0", "sorted-set",
     "Remove and return the member with the lowest score, or wait for one"},
    {"bzpopmax", -3, kWrites | kFast | kBlocksOnSortedSet | kRevealsContent, {1, -2, 1},
     bzpopmax, "5.0.0", "sorted-set",
     "Remove and return the member with the highest score, or wait for one"},
    {"zmpop", -4, kWrites | kRevealsContent, kNoKeys, zmpop, "7.0.0", "sorted-set",
     "Remove and return members of the first sorted set that has any", nullptr, zmpop_keys},
    {"bzmpop", -5, kWrites | kBlocking | kRevealsContent, kNoKeys, zmpop, "7.0.0", "sorted-set",
     "Remove and return members of the first sorted set that has any, or wait for one", nullptr,
     bzmpop_keys},
});
// clang-format on

}  // namespace

std::span<const CommandInfo> sorted_set_pop_commands() { return kSortedSetPopCommands; }

}  // namespace annulus::statemachine::kv::redis
