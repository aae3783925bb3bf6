#include "statemachine/services/kv/redis/sorted_sets/sorted_set.h"

#include <algorithm>
#include <cmath>

#include "statemachine/services/kv/redis/elements.h"
#include "statemachine/services/kv/redis/sorted_sets/score_code.h"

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

std::string entry_head(std::uint32_t hash) {
  std::string head(kIndexMark);
  append_element_hash(head, hash);
  return head;
}

std::string member_key(double score, std::string_view member) {
  std::string key;
  key.reserve(kScoreCodeBytesMax + member.size());
  append_score_code(key, score);
  key.append(member);
  return key;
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
  const std::string head = entry_head(element_hash(member));
  for (std::uint64_t i = items_->lower_bound(head); i < items_->size(); ++i) {
    std::string_view entry = items_->at(i).key;
    if (!entry.starts_with(head)) break;
    entry.remove_prefix(head.size());
    const double score = take_score_code(entry);
    if (!member.starts_with(entry)) continue;
    const Position position = items_->search(member_key(score, member));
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
  return items_->lower_bound(member_key(score, member));
}

std::uint64_t SortedSet::upper_bound(double score) const {
  return score == HUGE_VAL ? size_ : lower_bound(std::nextafter(score, HUGE_VAL));
}

void SortedSet::insert(std::string_view member, double score) {
  const std::string key = member_key(score, member);
  const std::uint64_t rank = items_->lower_bound(key);
  std::uint64_t border = index_border(size_);
  // The locator of the next member changes only if that has the same score.
  const bool affects_next = has_code(rank, std::string_view(key).substr(0, score_code_bytes(key)));
  const std::string next_entry = affects_next ? entry_key(rank, rank >= border) : "";
  items_->insert(rank, {key, score == 0 && std::signbit(score) ? kMinusZeroValue : ""});
  ++size_;
  if (rank <= border) ++border;
  replace_entry({}, entry_key(rank, rank >= border));
  if (affects_next) replace_entry(next_entry, entry_key(rank + 1, rank + 1 >= border));
  move_index_border(border);
}

bool SortedSet::put(std::string_view member, double score) {
  const std::optional<std::uint64_t> rank = rank_of(member);
  if (rank) erase(*rank);
  insert(member, score);
  return !rank;
}

void SortedSet::erase(std::uint64_t first, std::uint64_t count) {
  if (count == 0) return;
  if (count == size_) {
    size_ = 0;
    return items_->erase(0, items_->size());
  }
  const std::uint64_t end = first + count;
  std::uint64_t border = index_border(size_);
  const std::string_view last = items_->at(end - 1).key;
  const bool affects_next = has_code(end, last.substr(0, score_code_bytes(last)));
  const std::string next_entry = affects_next ? entry_key(end, end >= border) : "";
  for (std::uint64_t rank = first; rank < end; ++rank) {
    replace_entry(entry_key(rank, rank >= border), {});
  }
  items_->erase(first, count);
  size_ -= count;
  border -= std::min(end, border) - std::min(first, border);
  if (affects_next) replace_entry(next_entry, entry_key(first, first >= border));
  move_index_border(border);
}

bool SortedSet::has_code(std::uint64_t rank, std::string_view code) const {
  return rank < size_ && items_->key_at(rank, code.size()) == code;
}

/// The key of the index entry that belongs to a member. It is empty if the member has none.
std::string SortedSet::entry_key(std::uint64_t rank, bool is_rank_indexed) const {
  const std::string_view key = items_->key_at(rank);
  const std::string_view previous = rank == 0 ? "" : items_->key_at(rank - 1, key.size());
  const std::size_t code_bytes = score_code_bytes(key);
  const auto common_bytes = static_cast<std::size_t>(
      std::mismatch(key.begin(), key.end(), previous.begin(), previous.end()).first - key.begin());
  const std::size_t locator_bytes = std::max(code_bytes, common_bytes + 1);
  if (!is_rank_indexed && locator_bytes - code_bytes <= kShortLocatorBytesMax) return {};
  std::string entry = entry_head(element_hash(key.substr(code_bytes)));
  entry.append(key.substr(0, locator_bytes));
  return entry;
}

void SortedSet::replace_entry(const std::string& old_key, const std::string& new_key) {
  if (old_key == new_key) return;
  if (!old_key.empty()) items_->remove(old_key);
  if (!new_key.empty()) items_->put(new_key, {});
}

/// Moves the border from where a change has left it to where the size demands it.
void SortedSet::move_index_border(std::uint64_t border) {
  const std::uint64_t wanted = index_border(size_);
  for (std::uint64_t rank = std::min(border, wanted); rank < std::max(border, wanted); ++rank) {
    replace_entry(entry_key(rank, rank >= border), entry_key(rank, rank >= wanted));
  }
}

bool SortedSet::is_fully_indexed() const { return index_border(size_) == 0; }

std::uint64_t SortedSet::first_position_from(std::uint32_t hash) const {
  return items_->lower_bound(entry_head(hash)) - size_;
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
