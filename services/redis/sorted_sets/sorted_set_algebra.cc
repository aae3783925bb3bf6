// The union, intersection and difference of sorted sets. An operand may also be a plain set, whose
// members have the score 1. The build keeps the compiler from fusing the multiplications and
// additions in this file, which would give other scores on other processors.
#include <algorithm>
#include <array>
#include <cmath>
#include <cstring>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "services/redis/elements.h"
#include "services/redis/families.h"
#include "services/redis/sorted_sets/sorted_set_calls.h"

namespace annulus::statemachine::kv::redis {
namespace {

enum class ScoredOperation : std::uint8_t { kUnion, kIntersection, kDifference };
enum class ScoredResult : std::uint8_t { kListed, kStored, kCounted };
enum class Aggregate : std::uint8_t { kSum, kMin, kMax };

struct ScoredOperand {
  const Collection* items = nullptr;
  std::optional<SortedSet> sorted;  // unless it is a plain set
  double weight = 1;

  std::uint64_t size() const { return sorted ? sorted->size() : items->size(); }

  ScoredMember view_at(std::uint64_t rank) const {
    return sorted ? sorted->at(rank) : ScoredMember{element_in(items->at(rank).key), 1};
  }

  CopiedMember at(std::uint64_t rank) const {
    const ScoredMember scored = view_at(rank);
    return {scored.score, std::string(scored.member)};
  }

  std::optional<double> score_of(std::string_view member) const {
    if (sorted) return sorted->score_of(member);
    if (!items->search(ElementKey().of(member)).found) return std::nullopt;
    return 1;
  }
};

double zero_if_nan(double score) { return std::isnan(score) ? 0 : score; }

/// One command that combines sets.
class ScoredCombination {
 public:
  ScoredCombination(Call& call, ScoredOperation operation, ScoredResult result)
      : call_(call), operation_(operation), result_(result) {}

  void execute() {
    const std::size_t first_key = result_ == ScoredResult::kStored ? 3 : 2;
    if (!open_operands(first_key) || !parse_options(first_key + operands_.size())) return;
    if (operation_ == ScoredOperation::kDifference) {
      exclude_small_operands();
    } else {
      // This also fixes the order in which scores are added, which affects their rounding.
      std::stable_sort(operands_.begin(), operands_.end(),
                       [](const auto& a, const auto& b) { return a.size() < b.size(); });
    }
    Output& reply = call_.reply();
    if (result_ == ScoredResult::kCounted) return reply.count(count_intersection());
    std::vector<CopiedMember> members =
        operation_ == ScoredOperation::kUnion ? unite() : filter_first_operand();
    const bool stores = result_ == ScoredResult::kStored;
    if (!stores || !call_.keys().rules().changes_in_bulk()) sort_members(members);
    if (stores) return store_members(call_, 1, members);
    const ScoreStyle style = usual_score_style(reply, with_scores_);
    write_members_header(reply, members.size(), style);
    for (const CopiedMember& copy : members) write_member(reply, {copy.member, copy.score}, style);
  }

 private:
  bool fail(std::string_view error) {
    call_.error(error);
    return false;
  }

  bool open_operands(std::size_t first_key) {
    std::int64_t count = 0;
    if (!call_.integer(first_key - 1, count)) return false;
    if (count < 1) {
      return fail("ERR at least 1 input key is needed for '" + std::string(call_.command().name) +
                  "' command");
    }
    if (static_cast<std::uint64_t>(count) > call_.size() - first_key) return fail(kSyntaxError);
    for (std::size_t i = first_key; i < first_key + static_cast<std::size_t>(count); ++i) {
      if (Collection* const sorted = call_.keys().open(call_[i], KvType::kSortedSet)) {
        operands_.push_back({sorted, SortedSet(*sorted)});
      } else if (const Collection* const plain = call_.open(i, KvType::kSet)) {
        operands_.push_back({plain});
      } else {
        return false;
      }
    }
    return true;
  }

  bool parse_options(std::size_t first) {
    const bool counts = result_ == ScoredResult::kCounted;
    const bool combines_scores = operation_ != ScoredOperation::kDifference && !counts;
    for (std::size_t i = first; i < call_.size(); ++i) {
      const std::size_t rest = call_.size() - 1 - i;
      if (combines_scores && call_.is(i, "weights") && rest >= operands_.size()) {
        for (ScoredOperand& operand : operands_) {
          if (!call_.real(++i, operand.weight, "ERR weight value is not a float")) return false;
        }
      } else if (combines_scores && call_.is(i, "aggregate")) {
        if (!parse_aggregate(++i)) return fail(kSyntaxError);
      } else if (result_ == ScoredResult::kListed && call_.is(i, "withscores")) {
        with_scores_ = true;
      } else if (counts && call_.is(i, "limit") && rest >= 1) {
        if (!parse_integer(call_[++i], limit_) || limit_ < 0) {
          return fail("ERR LIMIT can't be negative");
        }
      } else {
        return fail(kSyntaxError);
      }
    }
    return true;
  }

  bool parse_aggregate(std::size_t index) {
    aggregate_ = Aggregate::kSum;
    if (call_.is(index, "min")) aggregate_ = Aggregate::kMin;
    if (call_.is(index, "max")) aggregate_ = Aggregate::kMax;
    return aggregate_ != Aggregate::kSum || call_.is(index, "sum");
  }

  /// `next` may be NaN.
  double aggregated(double so_far, double next) const {
    if (aggregate_ == Aggregate::kSum) return zero_if_nan(so_far + next);
    return (aggregate_ == Aggregate::kMin ? next < so_far : next > so_far) ? next : so_far;
  }

  static double score_in(const Item& item) {
    double score = 0;
    std::memcpy(&score, item.value.data(), sizeof(score));
    return score;
  }

  /// Sorts items that each have an ElementKey and a score, and calls `visit(key, score)` once for
  /// each member. Its scores are aggregated in the order in which they were added.
  template <typename Visit>
  void for_each_aggregate(ItemBuffer& scores, const Visit& visit) const {
    scores.sort();
    for (std::size_t i = 0; i < scores.size();) {
      const std::string_view key = scores[i].key;
      double score = score_in(scores[i]);
      while (++i < scores.size() && scores[i].key == key) {
        score = aggregated(score, score_in(scores[i]));
      }
      visit(key, score);
    }
  }

  std::vector<CopiedMember> unite() const {
    // Many operands may have the same members, so their copies are merged now and then.
    constexpr std::uint64_t kUnmergedWeightMax = std::uint64_t{16} << 20U;
    ItemBuffer scores;
    std::uint64_t merged_weight = 0;
    ElementKey room;
    for (const ScoredOperand& operand : operands_) {
      if (scores.weight() > 2 * merged_weight + kUnmergedWeightMax) {
        ItemBuffer unmerged = std::exchange(scores, {});
        for_each_aggregate(unmerged, [&scores](std::string_view key, double score) {
          scores.add({key, as_text(object_bytes(score))});
        });
        merged_weight = scores.weight();
      }
      for (std::uint64_t rank = 0; rank < operand.size(); ++rank) {
        const ScoredMember scored = operand.view_at(rank);
        const double score = zero_if_nan(scored.score * operand.weight);
        scores.add({room.of(scored.member), as_text(object_bytes(score))});
      }
    }
    std::vector<CopiedMember> members;
    members.reserve(scores.size());
    for_each_aggregate(scores, [&members](std::string_view key, double score) {
      members.push_back({score, std::string(element_in(key))});
    });
    return members;
  }

  /// Reads the small operands of a difference once. Searching each of them for every member of the
  /// first would take the product of its size and their number.
  void exclude_small_operands() {
    const auto is_small = [first_size = operands_[0].size()](const ScoredOperand& operand) {
      return 2 * operand.size() < first_size;
    };
    for (const ScoredOperand& operand : operands_) {
      if (!is_small(operand)) continue;
      for (std::uint64_t rank = 0; rank < operand.size(); ++rank) {
        excluded_.insert(operand.at(rank).member);
      }
    }
    std::erase_if(operands_, is_small);
  }

  /// Returns a member of the first operand if it belongs to the intersection or the difference.
  std::optional<CopiedMember> filter(std::uint64_t rank) const {
    CopiedMember copy = operands_[0].at(rank);
    if (excluded_.contains(copy.member)) return std::nullopt;
    copy.score = zero_if_nan(copy.score * operands_[0].weight);
    for (std::size_t i = 1; i < operands_.size(); ++i) {
      const std::optional<double> score = operands_[i].score_of(copy.member);
      if (score.has_value() != (operation_ == ScoredOperation::kIntersection)) return std::nullopt;
      if (score) copy.score = aggregated(copy.score, *score * operands_[i].weight);
    }
    return copy;
  }

  std::vector<CopiedMember> filter_first_operand() const {
    std::vector<CopiedMember> members;
    for (std::uint64_t rank = 0; rank < operands_[0].size(); ++rank) {
      if (std::optional<CopiedMember> copy = filter(rank)) members.push_back(std::move(*copy));
    }
    return members;
  }

  std::uint64_t count_intersection() const {
    const std::uint64_t most = limit_ == 0 ? UINT64_MAX : static_cast<std::uint64_t>(limit_);
    std::uint64_t count = 0;
    for (std::uint64_t rank = 0; rank < operands_[0].size() && count < most; ++rank) {
      if (filter(rank)) ++count;
    }
    return count;
  }

  Call& call_;
  ScoredOperation operation_;
  ScoredResult result_;
  std::vector<ScoredOperand> operands_;
  std::set<std::string> excluded_;  // from a difference
  Aggregate aggregate_ = Aggregate::kSum;
  bool with_scores_ = false;
  std::int64_t limit_ = 0;
};

template <ScoredOperation kOperation, ScoredResult kResult>
void combine_scored(Call& call) {
  ScoredCombination(call, kOperation, kResult).execute();
}

constexpr auto kZunion = combine_scored<ScoredOperation::kUnion, ScoredResult::kListed>;
constexpr auto kZunionstore = combine_scored<ScoredOperation::kUnion, ScoredResult::kStored>;
constexpr auto kZinter = combine_scored<ScoredOperation::kIntersection, ScoredResult::kListed>;
constexpr auto kZinterstore = combine_scored<ScoredOperation::kIntersection, ScoredResult::kStored>;
constexpr auto kZintercard = combine_scored<ScoredOperation::kIntersection, ScoredResult::kCounted>;
constexpr auto kZdiff = combine_scored<ScoredOperation::kDifference, ScoredResult::kListed>;
constexpr auto kZdiffstore = combine_scored<ScoredOperation::kDifference, ScoredResult::kStored>;

void operand_keys(Arguments arguments, std::vector<Key>& keys) {
  add_counted_keys(arguments, 1, keys);
}

void target_and_operand_keys(Arguments arguments, std::vector<Key>& keys) {
  keys.emplace_back(arguments[1]);
  add_counted_keys(arguments, 2, keys);
}

constexpr std::uint32_t kReadsOperands = kReads | kCombinesKeys;
constexpr std::uint32_t kStoresResult = kWrites | kDenyOom | kStoresInFirstKey | kCombinesKeys;

// clang-format off
constexpr auto kSortedSetAlgebraCommands = std::to_array<CommandInfo>({
    {"zunion", -3, kReadsOperands, kNoKeys, kZunion, "6.2.0", "sorted-set",
     "List the members that are in any of several sorted sets", nullptr, operand_keys},
    {"zunionstore", -4, kStoresResult, kFirstKey, kZunionstore, "2.0.0",
     "sorted-set", "Store the union of sorted sets", unbounded_growth, target_and_operand_keys},
    {"zinter", -3, kReadsOperands, kNoKeys, kZinter, "6.2.0", "sorted-set",
     "List the members that are in all of several sorted sets", nullptr, operand_keys},
    {"zinterstore", -4, kStoresResult, kFirstKey, kZinterstore, "2.0.0",
     "sorted-set", "Store the intersection of sorted sets", unbounded_growth,
     target_and_operand_keys},
    {"zintercard", -3, kReadsOperands, kNoKeys, kZintercard, "7.0.0", "sorted-set",
     "Count the members that are in all of several sorted sets", nullptr, operand_keys},
    {"zdiff", -3, kReadsOperands, kNoKeys, kZdiff, "6.2.0", "sorted-set",
     "List the members that are only in the first of several sorted sets", nullptr, operand_keys},
    {"zdiffstore", -4, kStoresResult, kFirstKey, kZdiffstore, "6.2.0",
     "sorted-set", "Store the difference of sorted sets", unbounded_growth,
     target_and_operand_keys},
});
// clang-format on

}  // namespace

std::span<const CommandInfo> sorted_set_algebra_commands() { return kSortedSetAlgebraCommands; }

}  // namespace annulus::statemachine::kv::redis
