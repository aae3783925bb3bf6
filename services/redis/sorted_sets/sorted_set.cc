#include "services/redis/sorted_sets/sorted_set.h"

#include <algorithm>
#include <bit>
#include <cmath>
#include <cstring>

#include "services/kv/work_meter.h"
#include "services/redis/elements.h"
#include "services/redis/sorted_sets/score_code.h"

namespace annulus::statemachine::kv::redis {
namespace {

constexpr std::string_view kIndexMark = "\xff";
constexpr std::size_t kEntryHeadBytes = kIndexMark.size() + kElementHashBytes;
constexpr std::string_view kMinusZeroValue = "-";

constexpr std::uint64_t kUnindexedRanksMax = 128;
constexpr std::uint64_t kMembersPerBorderStep = 4;
/// The most bytes of its member that a short locator has.
constexpr std::size_t kShortLocatorBytesMax = 16;

/// The first rank from which on all members have index entries.
std::uint64_t index_border(std::uint64_t size) {
  if (size <= kUnindexedRanksMax) return size;
  const std::uint64_t steps = (size - kUnindexedRanksMax) / kMembersPerBorderStep;
  return kUnindexedRanksMax - std::min(steps, kUnindexedRanksMax);
}

/// From this size on, every member has an entry.
constexpr std::uint64_t kFullyIndexedSize = kUnindexedRanksMax * (1 + kMembersPerBorderStep);

std::string_view entry_of(std::uint32_t hash, std::string_view locator, ItemKey& key) {
  *key.head() = kIndexMark[0];
  return key.finish(write_element_hash(key.head() + kIndexMark.size(), hash), locator);
}

/// Whether `key` belongs to an index entry with the same hash as `entry`.
bool has_head(std::string_view key, std::string_view entry) {
  return key.size() >= kEntryHeadBytes &&
         std::memcmp(key.data(), entry.data(), kEntryHeadBytes) == 0;
}

/// Redis drops the sign in all but large sets. A sign that an earlier level has stored is ignored.
bool keeps_sign_of_zero(const Collection& items) { return !items.rules().has_redis_7_2(); }

std::string_view value_for(const Collection& items, double score) {
  return score == 0 && std::signbit(score) && keeps_sign_of_zero(items) ? kMinusZeroValue : "";
}

std::string_view member_key(double score, std::string_view member, ItemKey& key) {
  static_assert(kScoreCodeBytesMax <= ItemKey::kHeadBytesMax);
  return key.finish(write_score_code(key.head(), score), member);
}

std::size_t common_prefix_bytes(std::string_view one, std::string_view other) {
  const std::size_t most = std::min(one.size(), other.size());
  std::size_t at = 0;
  for (; at + sizeof(std::uint64_t) <= most; at += sizeof(std::uint64_t)) {
    const std::uint64_t difference = leading_word(&one[at]) ^ leading_word(&other[at]);
    if (difference != 0) return at + static_cast<std::size_t>(std::countl_zero(difference)) / 8;
  }
  while (at < most && one[at] == other[at]) ++at;
  return at;
}

/// Builds the key of the index entry for a member's `key`. It is empty if the member has none.
std::string_view entry_after(std::string_view previous, std::string_view key, bool is_rank_indexed,
                             ItemKey& entry) {
  const std::size_t code_bytes = score_code_bytes(key);
  const std::size_t locator_bytes = std::max(code_bytes, common_prefix_bytes(key, previous) + 1);
  if (!is_rank_indexed && locator_bytes - code_bytes <= kShortLocatorBytesMax) return {};
  return entry_of(element_hash(key.substr(code_bytes)), key.substr(0, locator_bytes), entry);
}

/// A shorter range is not worth a buffer.
constexpr std::uint64_t kBulkMembersMin = 64;

constexpr std::uint64_t entry_weight_max(std::size_t member_bytes) {
  return item_weight(kEntryHeadBytes + kScoreCodeBytesMax + member_bytes, 0);
}

}  // namespace

/// The index entry of a member, with and without a certain one before it. Both are empty if that
/// makes no difference.
struct SortedSet::NextEntry {
  ItemKey with;
  ItemKey without;
};

SortedSet::SortedSet(Collection& items) : items_(&items) {
  if (!is_large()) size_ = count_members();
}

std::uint64_t SortedSet::count_members() const { return items_->lower_bound(kIndexMark); }

/// Whether every member has an entry, also if one is removed. Level 2 charges scripts for each
/// access of an item, so it takes none of the shortcuts for such sets.
bool SortedSet::is_large() const {
  return items_->size() > 2 * kFullyIndexedSize && items_->rules().has_exact_score_index();
}

ScoredMember SortedSet::at(std::uint64_t rank) const {
  Item item = items_->at(rank);
  const double score = take_score_code(item.key);
  return {item.key, item.value.empty() || !keeps_sign_of_zero(*items_) ? score : -0.0};
}

std::optional<SortedSet::Place> SortedSet::find(std::string_view member) const {
  if (const std::optional<Place> place = search_index(member); place || is_large()) return place;
  for (std::uint64_t rank = 0, border = index_border(size()); rank < border; ++rank) {
    // A key that is cut off here is too long to pass the comparison.
    const std::string_view key = items_->key_at(rank, kScoreCodeBytesMax + member.size() + 1);
    if (key.ends_with(member) && score_code_bytes(key) + member.size() == key.size()) {
      return Place{rank};
    }
  }
  return std::nullopt;
}

std::optional<std::uint64_t> SortedSet::rank_of(std::string_view member) const {
  const std::optional<Place> place = find(member);
  return place ? std::optional(place->rank) : std::nullopt;
}

std::optional<SortedSet::Place> SortedSet::search_index(std::string_view member) const {
  if (items_->size() == size_) return std::nullopt;
  ItemKey head_key;
  ItemKey key;
  const std::uint32_t hash = element_hash(member);
  const std::string_view head = entry_of(hash, {}, head_key);
  for (std::uint64_t i = items_->lower_bound(head); i < items_->size(); ++i) {
    const std::string_view entry = items_->key_at(i);
    if (!has_head(entry, head)) break;
    const std::string_view locator = entry.substr(kEntryHeadBytes);
    const std::size_t code_bytes = score_code_bytes(locator);
    if (!member.starts_with(locator.substr(code_bytes))) continue;
    char* const code_end = key.head() + locator.copy(key.head(), code_bytes);
    const Position position = items_->search(key.finish(code_end, member));
    if (position.found) return Place{position.rank, i, locator.size(), hash};
  }
  return std::nullopt;
}

double SortedSet::score_at(const Place& place) const {
  if (!place.score) place.score = at(place.rank).score;
  return *place.score;
}

std::optional<double> SortedSet::score_of(std::string_view member) const {
  const std::optional<Place> place = find(member);
  return place ? std::optional(score_at(*place)) : std::nullopt;
}

std::uint64_t SortedSet::lower_bound(double score, std::string_view member) const {
  ItemKey key;
  return items_->lower_bound(member_key(score, member, key));
}

std::uint64_t SortedSet::upper_bound(double score) const {
  return score == HUGE_VAL ? size() : lower_bound(std::nextafter(score, HUGE_VAL));
}

void SortedSet::insert(std::string_view member, double score) {
  ItemKey room;
  std::uint64_t border = index_border(size());
  const std::string_view key = member_key(score, member, room);
  const std::uint64_t rank = items_->lower_bound(key);
  // The locator of the next member changes only if that has the same score.
  const bool affects_next = has_code(rank, key.substr(0, key.size() - member.size()));
  ItemKey old_of_next;
  ItemKey new_of_next;
  if (affects_next) entry_key(rank, rank >= border, old_of_next);
  items_->insert(rank, {key, value_for(*items_, score)});
  ++*size_;
  if (rank <= border) ++border;
  const std::string_view entry = entry_key(rank, rank >= border, room);
  // If the two members have the same hash, the new one may get the entry that the next one had.
  // Level 2 then loses that entry, and its logs must give the same state.
  const bool is_first = !items_->rules().has_exact_score_index();
  if (is_first) replace_entry({}, entry);
  if (affects_next) {
    replace_entry(old_of_next.text(), entry_key(rank + 1, rank + 1 >= border, new_of_next));
  }
  if (!is_first) replace_entry({}, entry);
  move_index_border(border);
}

/// In a large set the entries stay where they are, because they are in the order of their members'
/// hashes. A member may get the entry that the next one had, so that one is rewritten first.
bool SortedSet::rescore(const Place& place, std::string_view member, double score) {
  const auto erase_and_insert = [&] {
    erase(place.rank);
    insert(member, score);
    return true;
  };
  if (!is_large()) return score_at(place) != score && erase_and_insert();
  ItemKey room;
  const std::string_view key = member_key(score, member, room);
  const std::string_view old_key = items_->key_at(place.rank);
  const int order = key.compare(old_key);
  if (order == 0) return false;
  NextEntry left_behind;
  if (compare_with_neighbours(old_key, place.rank, place.rank + 1, left_behind) !=
      place.locator_bytes) {
    return erase_and_insert();
  }
  items_->erase(place.rank);
  const std::uint64_t rank = items_->lower_bound(key);
  NextEntry displaced;
  const std::size_t locator_bytes = compare_with_neighbours(key, rank, rank, displaced);
  items_->insert(rank, {key, value_for(*items_, score)});
  rewrite_entry(displaced.without.text(), displaced.with.text());
  ItemKey entry;
  rewrite_entry(place.entry, entry_of(place.hash, key.substr(0, locator_bytes), entry), order > 0);
  rewrite_entry(left_behind.with.text(), left_behind.without.text());
  return true;
}

/// Returns the size of the locator of a member's `key` that follows the members before `rank`, and
/// describes the entry of the item at `next_rank` if the member affects it.
std::size_t SortedSet::compare_with_neighbours(std::string_view key, std::uint64_t rank,
                                               std::uint64_t next_rank, NextEntry& next) const {
  const std::size_t code_bytes = score_code_bytes(key);
  const auto shared_with = [&](std::uint64_t other) {
    return common_prefix_bytes(key, items_->key_at(other, key.size()));
  };
  const std::size_t locator_bytes = std::max(code_bytes, rank == 0 ? 0 : shared_with(rank - 1) + 1);
  const std::size_t next_locator_bytes = shared_with(next_rank) + 1;
  if (next_locator_bytes > locator_bytes) {
    const std::string_view next_key = items_->key_at(next_rank);
    const std::uint32_t hash = element_hash(next_key.substr(code_bytes));
    entry_of(hash, next_key.substr(0, next_locator_bytes), next.with);
    entry_of(hash, next_key.substr(0, locator_bytes), next.without);
  }
  return locator_bytes;
}

/// The entry that is the item at `rank` gets another locator.
void SortedSet::rewrite_entry(std::uint64_t rank, std::string_view key, bool moves_up) {
  const std::uint64_t neighbour = moves_up ? rank + 1 : rank - 1;
  if (neighbour == items_->size() || !has_head(items_->key_at(neighbour, kEntryHeadBytes), key)) {
    return items_->replace(rank, {key, {}});
  }
  items_->erase(rank);
  items_->insert(items_->lower_bound(key), {key, {}});
}

/// One key is a beginning of the other, so the entries with other scores keep their ranks. Level 2
/// may have lost the entry.
void SortedSet::rewrite_entry(std::string_view old_key, std::string_view new_key) {
  if (old_key.empty()) return;
  const Position position = items_->search(old_key);
  if (position.found) rewrite_entry(position.rank, new_key, new_key.size() > old_key.size());
}

bool SortedSet::put(std::string_view member, double score) {
  const std::optional<std::uint64_t> rank = rank_of(member);
  if (rank) erase(*rank);
  insert(member, score);
  return !rank;
}

void SortedSet::erase(std::uint64_t first, std::uint64_t count) {
  if (count == 0) return;
  if (count == size()) {
    size_ = 0;
    return items_->erase(0, items_->size());
  }
  const std::uint64_t end = first + count;
  if (count >= kBulkMembersMin && count > size() / 2 && items_->rules().changes_in_bulk()) {
    return rebuild_without(first, end);
  }
  std::uint64_t border = index_border(size());
  const std::string_view last = items_->at(end - 1).key;
  const bool affects_next = has_code(end, last.substr(0, score_code_bytes(last)));
  ItemKey old_of_next;
  if (affects_next) entry_key(end, end >= border, old_of_next);
  ItemKey room;
  remove_entries(first, end - 1, border);
  ItemKey of_last;
  entry_key(end - 1, end - 1 >= border, of_last);
  items_->erase(first, count);
  *size_ -= count;
  border -= std::min(end, border) - std::min(first, border);
  const std::string_view new_of_next = affects_next ? entry_key(first, first >= border, room) : "";
  replace_entry(of_last.text(), {});
  replace_entry(old_of_next.text(), new_of_next);
  move_index_border(border);
}

/// Many entries are removed in their own order, so that the searches find their pages in the cache.
void SortedSet::remove_entries(std::uint64_t first, std::uint64_t end, std::uint64_t border) {
  const bool sorts = end - first >= kBulkMembersMin && items_->rules().changes_in_bulk();
  ItemBuffer entries;
  ItemKey room;
  for (std::uint64_t rank = first; rank < end; ++rank) {
    const std::string_view entry = entry_key(rank, rank >= border, room);
    sorts ? entries.add({entry, {}}) : replace_entry(entry, {});
  }
  if (!sorts) return;
  count_sorting(entries.size(), entries.weight());
  entries.sort();
  for (std::size_t i = 0; i < entries.size(); ++i) replace_entry(entries[i].key, {});
}

void SortedSet::rebuild_without(std::uint64_t first, std::uint64_t end) {
  ItemBuffer kept;
  for (std::uint64_t rank = 0; rank < first; ++rank) kept.add(items_->at(rank));
  for (std::uint64_t rank = end; rank < size(); ++rank) kept.add(items_->at(rank));
  items_->erase(0, items_->size());
  assign(kept);
}

void SortedSet::collect(ItemBuffer& members, std::string_view member, double score) {
  ItemKey key;
  members.add({member_key(score, member, key), {}});
}

void SortedSet::assign(ItemBuffer& members) {
  const std::size_t count = members.size();
  count_sorting(2 * count, members.weight());
  members.sort();
  const std::uint64_t border = index_border(count);
  ItemKey room;
  for (std::size_t rank = 0; rank < count; ++rank) {
    const std::string_view entry = entry_after(rank == 0 ? "" : members[rank - 1].key,
                                               members[rank].key, rank >= border, room);
    if (!entry.empty()) members.add({entry, {}});
  }
  members.sort(count);
  items_->assign(members);
  size_ = count;
}

bool SortedSet::has_code(std::uint64_t rank, std::string_view code) const {
  return rank < size() && items_->key_at(rank, code.size()) == code;
}

std::string_view SortedSet::entry_key(std::uint64_t rank, bool is_rank_indexed,
                                      ItemKey& entry) const {
  const std::string_view key = items_->key_at(rank);
  const std::string_view previous = rank == 0 ? "" : items_->key_at(rank - 1, key.size());
  return entry_after(previous, key, is_rank_indexed, entry);
}

void SortedSet::replace_entry(std::string_view old_key, std::string_view new_key) {
  if (old_key == new_key) return;
  if (!old_key.empty()) items_->remove(old_key);
  if (!new_key.empty()) items_->put(new_key, {});
}

/// Moves the border from where a change has left it to where the size demands it.
void SortedSet::move_index_border(std::uint64_t border) {
  const std::uint64_t wanted = index_border(size());
  for (std::uint64_t rank = std::min(border, wanted); rank < std::max(border, wanted); ++rank) {
    ItemKey old_key;
    ItemKey new_key;
    // Reading moves the collection's cursor, so the order must not be the compiler's choice.
    const std::string_view replacement = entry_key(rank, rank >= wanted, new_key);
    replace_entry(entry_key(rank, rank >= border, old_key), replacement);
  }
}

bool SortedSet::is_fully_indexed() const { return index_border(size()) == 0; }

std::uint64_t SortedSet::first_position_from(std::uint32_t hash) const {
  ItemKey key;
  return items_->lower_bound(entry_of(hash, {}, key)) - size();
}

std::uint32_t SortedSet::hash_at(std::uint64_t position) const {
  return element_hash_in(items_->at(size() + position).key, kIndexMark.size());
}

std::uint64_t SortedSet::rank_at(std::uint64_t position) const {
  return items_->lower_bound(
      std::string(items_->at(size() + position).key.substr(kEntryHeadBytes)));
}

std::uint64_t SortedSet::member_weight_max(std::size_t member_bytes) {
  return item_weight(kScoreCodeBytesMax + member_bytes, 0) + entry_weight_max(member_bytes);
}

/// A long member can cause one long locator: its own, or that of the next member.
std::uint64_t SortedSet::put_growth_max(std::size_t member_bytes) {
  return item_weight(kScoreCodeBytesMax + member_bytes, 0) +
         (member_bytes < kShortLocatorBytesMax ? 0 : entry_weight_max(member_bytes + 1));
}

/// Each member gets an entry or pushes another one across the border, and the border itself moves.
std::uint64_t SortedSet::index_growth_max(std::uint64_t members) {
  const std::uint64_t steps = (members + kMembersPerBorderStep - 1) / kMembersPerBorderStep;
  return (members + std::min(steps, kUnindexedRanksMax)) * entry_weight_max(kShortLocatorBytesMax);
}

}  // namespace annulus::statemachine::kv::redis
