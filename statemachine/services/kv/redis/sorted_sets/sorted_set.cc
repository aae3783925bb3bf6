#include "statemachine/services/kv/redis/sorted_sets/sorted_set.h"

#include <algorithm>
#include <bit>
#include <cmath>

#include "statemachine/services/kv/redis/elements.h"
#include "statemachine/services/kv/redis/sorted_sets/score_code.h"

namespace annulus::statemachine::kv::redis {
namespace {

constexpr std::string_view kIndexMark = "\xff";
constexpr std::size_t kEntryHeadBytes = kIndexMark.size() + kElementHashBytes;
constexpr std::string_view kMinusZeroValue = "-";

constexpr std::uint16_t kExactIndexLevel = 3;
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

constexpr std::uint64_t entry_weight_max(std::size_t member_bytes) {
  return item_weight(kEntryHeadBytes + kScoreCodeBytesMax + member_bytes, 0);
}

}  // namespace

SortedSet::SortedSet(Collection& items) : items_(&items), size_(items.lower_bound(kIndexMark)) {}

ScoredMember SortedSet::at(std::uint64_t rank) const {
  Item item = items_->at(rank);
  const double score = take_score_code(item.key);
  return {item.key, item.value.empty() ? score : -0.0};
}

std::optional<std::uint64_t> SortedSet::rank_of(std::string_view member) const {
  if (const std::optional<std::uint64_t> rank = search_index(member)) return rank;
  for (std::uint64_t rank = 0, border = index_border(size_); rank < border; ++rank) {
    // A key that is cut off here is too long to pass the comparison.
    const std::string_view key = items_->key_at(rank, kScoreCodeBytesMax + member.size() + 1);
    if (key.ends_with(member) && score_code_bytes(key) + member.size() == key.size()) return rank;
  }
  return std::nullopt;
}

std::optional<std::uint64_t> SortedSet::search_index(std::string_view member) const {
  if (items_->size() == size_) return std::nullopt;
  ItemKey head_key;
  ItemKey key;
  const std::string_view head = entry_of(element_hash(member), {}, head_key);
  for (std::uint64_t i = items_->lower_bound(head); i < items_->size(); ++i) {
    std::string_view entry = items_->at(i).key;
    if (!entry.starts_with(head)) break;
    entry.remove_prefix(head.size());
    const double score = take_score_code(entry);
    if (!member.starts_with(entry)) continue;
    const Position position = items_->search(member_key(score, member, key));
    if (position.found) return position.rank;
  }
  return std::nullopt;
}

std::optional<double> SortedSet::score_of(std::string_view member) const {
  const std::optional<std::uint64_t> rank = rank_of(member);
  if (!rank) return std::nullopt;
  return at(*rank).score;
}

std::uint64_t SortedSet::lower_bound(double score, std::string_view member) const {
  ItemKey key;
  return items_->lower_bound(member_key(score, member, key));
}

std::uint64_t SortedSet::upper_bound(double score) const {
  return score == HUGE_VAL ? size_ : lower_bound(std::nextafter(score, HUGE_VAL));
}

/// `old_entry` is empty, or the key of the entry that the member has left behind.
void SortedSet::add_member(std::string_view member, double score, std::string_view old_entry) {
  ItemKey room;
  const std::string_view key = member_key(score, member, room);
  const std::uint64_t rank = items_->lower_bound(key);
  std::uint64_t border = index_border(size_);
  // The locator of the next member changes only if that has the same score.
  const bool affects_next = has_code(rank, key.substr(0, key.size() - member.size()));
  ItemKey old_of_next;
  ItemKey new_of_next;
  if (affects_next) entry_key(rank, rank >= border, old_of_next);
  items_->insert(rank, {key, score == 0 && std::signbit(score) ? kMinusZeroValue : ""});
  ++size_;
  if (rank <= border) ++border;
  const std::string_view entry = entry_key(rank, rank >= border, room);
  // If the two members have the same hash, the new one may get the entry that the next one had.
  // Level 2 then loses that entry, and its logs must give the same state.
  const bool is_first = items_->feature_level() < kExactIndexLevel;
  if (is_first) replace_entry(old_entry, entry);
  if (affects_next) {
    replace_entry(old_of_next.text(), entry_key(rank + 1, rank + 1 >= border, new_of_next));
  }
  if (!is_first) replace_entry(old_entry, entry);
  move_index_border(border);
}

/// Entries are in the order of their members' hashes, so the member's entry changes in its place.
void SortedSet::rescore(std::uint64_t rank, std::string_view member, double score) {
  ItemKey old_entry;
  if (size_ <= kFullyIndexedSize || items_->feature_level() < kExactIndexLevel) {
    erase(rank);
  } else {
    remove_members(rank, 1, &old_entry);
  }
  add_member(member, score, old_entry.text());
}

bool SortedSet::put(std::string_view member, double score) {
  const std::optional<std::uint64_t> rank = rank_of(member);
  if (rank) erase(*rank);
  insert(member, score);
  return !rank;
}

void SortedSet::erase(std::uint64_t first, std::uint64_t count) {
  if (count == 0) return;
  if (count != size_) return remove_members(first, count, nullptr);
  size_ = 0;
  items_->erase(0, items_->size());
}

/// With `kept_entry`, the last member's entry stays in the index, and this gets its key,
/// unless the next member needs the same entry.
void SortedSet::remove_members(std::uint64_t first, std::uint64_t count, ItemKey* kept_entry) {
  const std::uint64_t end = first + count;
  std::uint64_t border = index_border(size_);
  const std::string_view last = items_->at(end - 1).key;
  const bool affects_next = has_code(end, last.substr(0, score_code_bytes(last)));
  ItemKey old_of_next;
  if (affects_next) entry_key(end, end >= border, old_of_next);
  ItemKey room;
  for (std::uint64_t rank = first; rank + 1 < end; ++rank) {
    replace_entry(entry_key(rank, rank >= border, room), {});
  }
  ItemKey of_last;
  entry_key(end - 1, end - 1 >= border, kept_entry != nullptr ? *kept_entry : of_last);
  items_->erase(first, count);
  size_ -= count;
  border -= std::min(end, border) - std::min(first, border);
  const std::string_view new_of_next = affects_next ? entry_key(first, first >= border, room) : "";
  replace_entry(of_last.text(), {});
  if (kept_entry != nullptr && kept_entry->text() == new_of_next) {
    replace_entry(new_of_next, {});
    kept_entry->finish(kept_entry->head(), {});
  }
  replace_entry(old_of_next.text(), new_of_next);
  move_index_border(border);
}

bool SortedSet::has_code(std::uint64_t rank, std::string_view code) const {
  return rank < size_ && items_->key_at(rank, code.size()) == code;
}

/// Builds the key of the index entry that belongs to a member. It is empty if the member has none.
std::string_view SortedSet::entry_key(std::uint64_t rank, bool is_rank_indexed,
                                      ItemKey& entry) const {
  const std::string_view key = items_->key_at(rank);
  const std::string_view previous = rank == 0 ? "" : items_->key_at(rank - 1, key.size());
  const std::size_t code_bytes = score_code_bytes(key);
  const std::size_t locator_bytes = std::max(code_bytes, common_prefix_bytes(key, previous) + 1);
  if (!is_rank_indexed && locator_bytes - code_bytes <= kShortLocatorBytesMax) return {};
  return entry_of(element_hash(key.substr(code_bytes)), key.substr(0, locator_bytes), entry);
}

void SortedSet::replace_entry(std::string_view old_key, std::string_view new_key) {
  if (old_key == new_key) return;
  if (old_key.empty()) {
    items_->put(new_key, {});
  } else if (new_key.empty()) {
    items_->remove(old_key);
  } else {
    items_->rekey(old_key, new_key);
  }
}

/// Moves the border from where a change has left it to where the size demands it.
void SortedSet::move_index_border(std::uint64_t border) {
  const std::uint64_t wanted = index_border(size_);
  for (std::uint64_t rank = std::min(border, wanted); rank < std::max(border, wanted); ++rank) {
    ItemKey old_key;
    ItemKey new_key;
    replace_entry(entry_key(rank, rank >= border, old_key),
                  entry_key(rank, rank >= wanted, new_key));
  }
}

bool SortedSet::is_fully_indexed() const { return index_border(size_) == 0; }

std::uint64_t SortedSet::first_position_from(std::uint32_t hash) const {
  ItemKey key;
  return items_->lower_bound(entry_of(hash, {}, key)) - size_;
}

std::uint32_t SortedSet::hash_at(std::uint64_t position) const {
  return element_hash_in(items_->at(size_ + position).key, kIndexMark.size());
}

std::uint64_t SortedSet::rank_at(std::uint64_t position) const {
  return items_->lower_bound(std::string(items_->at(size_ + position).key.substr(kEntryHeadBytes)));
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
