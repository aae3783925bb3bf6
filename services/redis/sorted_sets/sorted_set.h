// The layout of a sorted set in a Collection. The members come first, in their order. The key of a
// member's item is the code of its score (score_code.h) and then the member; the value is empty, or
// "-" for a minus zero below level 4. An index follows, which finds a member's score from its hash.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "services/kv/collections/collection.h"
#include "services/kv/collections/item_key.h"

namespace annulus::statemachine::kv::redis {

struct ScoredMember {
  std::string_view member;
  double score = 0;
};

/// The key of an index entry is 0xff, the member's element_hash() with its high byte first, and the
/// member's *locator*. That is the shortest beginning of the member's key that includes the score
/// and is above the previous member's key. So a scan can get from the entry to the member, although
/// the member is not stored twice. The entry's value is empty.
///
/// A set of up to 128 members is searched without the index, to save memory. A command may only add
/// bytes in proportion to its arguments, so the index comes gradually: the first 128 ranks have no
/// entries, and every fourth further member makes that one rank fewer. For the same reason, a
/// member whose locator has more than 16 bytes behind the score always has an entry. The items thus
/// depend on the content alone.
///
/// While an object is in use, nothing else may change its collection. A member that was read is
/// valid until the next call, and must not be passed back to the same set.
class SortedSet {
 public:
  /// Where a member is. It is valid until the set changes.
  struct Place {
    std::uint64_t rank = 0;
    /// The item in the index that has led to it, if any. That can be the entry of another member
    /// with the same hash and score, which has a shorter locator.
    std::uint64_t entry = 0;
    std::size_t locator_bytes = 0;
    std::uint32_t hash = 0;
    mutable std::optional<double> score;  // It is kept once it has been read.
  };

  explicit SortedSet(Collection& items);

  std::uint64_t size() const {
    if (!size_) size_ = count_members();
    return *size_;
  }
  bool empty() const { return size() == 0; }
  ScoredMember at(std::uint64_t rank) const;
  std::optional<Place> find(std::string_view member) const;
  std::optional<std::uint64_t> rank_of(std::string_view member) const;
  double score_at(const Place& place) const;
  std::optional<double> score_of(std::string_view member) const;
  /// How many members come before this one, whether or not it is in the set.
  std::uint64_t lower_bound(double score, std::string_view member = {}) const;
  /// How many members have at most this score.
  std::uint64_t upper_bound(double score) const;

  /// `member` is not in the set, and `score` is not NaN.
  void insert(std::string_view member, double score);
  /// Returns false if the member has that score already.
  bool rescore(const Place& place, std::string_view member, double score);
  /// Inserts a member or changes its score. Returns true if it is new.
  bool put(std::string_view member, double score);
  void erase(std::uint64_t first, std::uint64_t count = 1);
  /// Adds a member to those for assign(). They all differ, and no score is NaN.
  static void collect(ItemBuffer& members, std::string_view member, double score);
  /// Fills an empty set, and uses `members` up. It needs Rules::changes_in_bulk().
  void assign(ItemBuffer& members);

  /// Whether every member has an index entry. Only then may the following methods be used, in which
  /// a position counts the entries in the order of their hashes.
  bool is_fully_indexed() const;
  std::uint64_t first_position_from(std::uint32_t hash) const;
  std::uint32_t hash_at(std::uint64_t position) const;
  std::uint64_t rank_at(std::uint64_t position) const;

  /// What a member weighs at most in a set that is built from nothing.
  static std::uint64_t member_weight_max(std::size_t member_bytes);
  /// Putting members into any set adds at most index_growth_max() of their number, and
  /// put_growth_max() for each of them, to the weight of its items.
  static std::uint64_t put_growth_max(std::size_t member_bytes);
  static std::uint64_t index_growth_max(std::uint64_t members);

 private:
  struct NextEntry;

  std::uint64_t count_members() const;
  bool is_large() const;
  std::optional<Place> search_index(std::string_view member) const;
  void rebuild_without(std::uint64_t first, std::uint64_t end);
  void remove_entries(std::uint64_t first, std::uint64_t end, std::uint64_t border);
  bool has_code(std::uint64_t rank, std::string_view code) const;
  std::string_view entry_key(std::uint64_t rank, bool is_rank_indexed, ItemKey& entry) const;
  std::size_t compare_with_neighbours(std::string_view key, std::uint64_t rank,
                                      std::uint64_t next_rank, NextEntry& next) const;
  void rewrite_entry(std::uint64_t rank, std::string_view key, bool moves_up);
  void rewrite_entry(std::string_view old_key, std::string_view new_key);
  void replace_entry(std::string_view old_key, std::string_view new_key);
  void move_index_border(std::uint64_t border);

  Collection* items_;
  mutable std::optional<std::uint64_t> size_;  // It takes a search, which many commands can save.
};

}  // namespace annulus::statemachine::kv::redis
