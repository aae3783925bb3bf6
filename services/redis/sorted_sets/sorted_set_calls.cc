#include "services/redis/sorted_sets/sorted_set_calls.h"

#include <algorithm>

#include "services/kv/work_meter.h"

namespace annulus::statemachine::kv::redis {

std::optional<SortedSet> open_sorted_set(Call& call, std::size_t index) {
  Collection* const items = call.open(index, KvType::kSortedSet);
  if (items == nullptr) return std::nullopt;
  return SortedSet(*items);
}

void write_members_header(Output& reply, std::uint64_t count, ScoreStyle style) {
  reply.array(style == ScoreStyle::kFlat ? 2 * count : count);
}

void write_member(Output& reply, const ScoredMember& scored, ScoreStyle style) {
  if (style == ScoreStyle::kPaired) reply.array(2);
  reply.bulk(scored.member);
  if (style != ScoreStyle::kNone) reply.real(scored.score);
}

void write_members(Output& reply, const SortedSet& set, const RankSpan& span, ScoreStyle style) {
  write_members_header(reply, span.count, style);
  for (std::uint64_t i = 0; i < span.count && !reply.overflowed(); ++i) {
    write_member(reply, set.at(span[i]), style);
  }
}

void sort_members(std::vector<CopiedMember>& members) {
  count_sorting(members.size());
  std::sort(members.begin(), members.end(), [](const CopiedMember& a, const CopiedMember& b) {
    return a.score != b.score ? a.score < b.score : a.member < b.member;
  });
}

void store_members(Call& call, std::size_t index, const std::vector<CopiedMember>& members) {
  std::uint64_t growth = Call::kNewKeyGrowth;
  for (const CopiedMember& copy : members) {
    growth += SortedSet::member_weight_max(copy.member.size());
  }
  if (!call.reserve(growth)) return;
  SortedSet set(call.keys().overwrite(call[index], KvType::kSortedSet));
  if (call.keys().rules().changes_in_bulk()) {
    ItemBuffer collected;
    for (const CopiedMember& copy : members) SortedSet::collect(collected, copy.member, copy.score);
    set.assign(collected);
  } else {
    for (const CopiedMember& copy : members) set.insert(copy.member, copy.score);
  }
  const std::string_view name = call.command().name;
  call.notify(kSortedSetEvents, name.starts_with("georadius") ? "georadiusstore" : name,
              call[index], EventStyle::kResult);
  call.reply().count(members.size());
}

std::uint32_t growth_of_puts(Arguments arguments, std::size_t first, std::size_t step) {
  // The key's entry is rounded up, and the head of a tree may replace that of a packed collection.
  constexpr std::uint64_t kPackedHeadBytes = sizeof(u32le) + sizeof(u16le);
  constexpr std::uint64_t kEntryGrowth = kGranuleBytes + sizeof(TreeHead) - kPackedHeadBytes;
  std::uint64_t members = 0;
  std::uint64_t of_members = 0;
  std::uint64_t of_new_set = entry_weight(kMarkedPrefixBytes + arguments[1].size(), kEntryGrowth);
  for (std::size_t i = first; i < arguments.size(); i += step, ++members) {
    of_members += SortedSet::put_growth_max(arguments[i].size());
    of_new_set += SortedSet::member_weight_max(arguments[i].size());
  }
  const std::uint64_t of_old_set = kEntryGrowth + of_members + SortedSet::index_growth_max(members);
  return static_cast<std::uint32_t>(
      std::min<std::uint64_t>(std::max(of_new_set, of_old_set), kUnboundedGrowth - 1));
}

}  // namespace annulus::statemachine::kv::redis
