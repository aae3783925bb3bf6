// The commands that read, count, copy or remove a range of a sorted set. The range is given by
// ranks, by scores or by members, and is always turned into ranks first.
#include <algorithm>
#include <array>
#include <string>
#include <vector>

#include "services/redis/families.h"
#include "services/redis/sorted_sets/sorted_set_calls.h"

namespace annulus::statemachine::kv::redis {
namespace {

enum class RangeBy : std::uint8_t { kRank, kScore, kMember };

/// One end of a range of scores.
struct ScoreLimit {
  double score = 0;
  bool is_exclusive = false;

  /// Redis accepts more here than as a score: nothing, leading spaces, and values that overflow.
  bool parse(std::string_view text) {
    is_exclusive = text.starts_with('(');
    text = text.substr(0, text.find('\0')).substr(is_exclusive ? 1 : 0);
    if (text.empty()) return true;
    text.remove_prefix(std::min(text.find_first_not_of(" \t\n\v\f\r"), text.size()));
    if (parse_double(text, score)) return true;
    long double wide = 0;
    if (!parse_long_double(text, wide)) return false;
    score = static_cast<double>(wide);
    return true;
  }

  /// How many members lie before this end.
  std::uint64_t rank(const SortedSet& set, bool is_upper) const {
    return is_upper != is_exclusive ? set.upper_bound(score) : set.lower_bound(score);
  }
};

/// One end of a range of members. It is meant for sets whose members all have the same score.
struct MemberLimit {
  char kind = 0;
  std::string_view member;

  bool parse(std::string_view text) {
    if (text.empty()) return false;
    kind = text[0];
    member = text.substr(1);
    return kind == '(' || kind == '[' || text == "+" || text == "-";
  }

  /// How many members lie before this end.
  std::uint64_t rank(const SortedSet& set, bool is_upper) const {
    if (kind == '-' || set.empty()) return 0;
    if (kind == '+') return set.size();
    std::string first_behind(member);
    if (is_upper == (kind == '[')) first_behind.push_back('\0');
    const double score = set.at(0).score;
    if (set.at(set.size() - 1).score == score) return set.lower_bound(score, first_behind);
    // With different scores, the result is still right if the members ascend with them.
    std::uint64_t low = 0;
    for (std::uint64_t high = set.size(); low < high;) {
      const std::uint64_t middle = (low + high) / 2;
      if (set.at(middle).member < first_behind) {
        low = middle + 1;
      } else {
        high = middle;
      }
    }
    return low;
  }
};

class SortedRange {
 public:
  SortedRange(RangeBy by, bool is_reversed) : by_(by), is_reversed_(is_reversed) {}

  /// Reads two arguments from `index` on. Replies with an error if it returns false.
  bool parse(Call& call, std::size_t index) {
    if (by_ == RangeBy::kRank) return call.integer(index, start_) && call.integer(index + 1, stop_);
    const std::string_view low = call[is_reversed_ ? index + 1 : index];
    const std::string_view high = call[is_reversed_ ? index : index + 1];
    if (by_ == RangeBy::kScore) {
      if (low_score_.parse(low) && high_score_.parse(high)) return true;
      call.error("ERR min or max is not a float");
    } else {
      if (low_member_.parse(low) && high_member_.parse(high)) return true;
      call.error("ERR min or max not valid string range item");
    }
    return false;
  }

  RankSpan in(const SortedSet& set) const {
    if (by_ == RangeBy::kScore) {
      return between(low_score_.rank(set, false), high_score_.rank(set, true));
    }
    if (by_ == RangeBy::kMember) {
      return between(low_member_.rank(set, false), high_member_.rank(set, true));
    }
    const auto size = static_cast<std::int64_t>(set.size());
    const std::int64_t start = std::max<std::int64_t>(start_ < 0 ? start_ + size : start_, 0);
    const std::int64_t stop = std::min(stop_ < 0 ? stop_ + size : stop_, size - 1);
    if (start > stop) return {};
    return {static_cast<std::uint64_t>(is_reversed_ ? size - 1 - stop : start),
            static_cast<std::uint64_t>(stop - start + 1), is_reversed_};
  }

 private:
  RankSpan between(std::uint64_t first, std::uint64_t end) const {
    return {first, std::max(first, end) - first, is_reversed_};
  }

  RangeBy by_;
  bool is_reversed_;
  std::int64_t start_ = 0;
  std::int64_t stop_ = 0;
  ScoreLimit low_score_;
  ScoreLimit high_score_;
  MemberLimit low_member_;
  MemberLimit high_member_;
};

/// The options of ZRANGE and its like. What the command's name has set is no longer an option.
struct ZrangeOptions {
  std::optional<RangeBy> by;
  std::optional<bool> is_reversed;
  bool stores = false;
  bool with_scores = false;
  std::int64_t offset = 0;
  std::int64_t limit = -1;

  /// Replies with an error if it returns false.
  bool parse(Call& call, std::size_t first) {
    std::string_view error;
    for (std::size_t i = first; i < call.size() && error.empty(); ++i) {
      if (!stores && call.is(i, "withscores")) {
        with_scores = true;
      } else if (call.is(i, "limit") && i + 2 < call.size()) {
        if (!call.integer(i + 1, offset) || !call.integer(i + 2, limit)) return false;
        i += 2;
      } else if (!is_reversed.has_value() && call.is(i, "rev")) {
        is_reversed = true;
      } else if (!by && (call.is(i, "byscore") || call.is(i, "bylex"))) {
        by = call.is(i, "bylex") ? RangeBy::kMember : RangeBy::kScore;
      } else {
        error = kSyntaxError;
      }
    }
    if (error.empty()) error = conflict();
    if (!error.empty()) call.error(error);
    return error.empty();
  }

  bool is_by_rank() const { return by.value_or(RangeBy::kRank) == RangeBy::kRank; }

  std::string_view conflict() const {
    if (limit != -1 && is_by_rank()) {
      return "ERR syntax error, LIMIT is only supported in combination with either BYSCORE or "
             "BYLEX";
    }
    if (with_scores && by == RangeBy::kMember) {
      return "ERR syntax error, WITHSCORES not supported in combination with BYLEX";
    }
    return {};
  }

  /// A negative offset leaves nothing, and a negative limit is none.
  RankSpan limited(const RankSpan& span) const {
    if (is_by_rank()) return span;
    const std::uint64_t skipped = std::min(static_cast<std::uint64_t>(offset), span.count);
    const std::uint64_t count = std::min(static_cast<std::uint64_t>(limit), span.count - skipped);
    return {span.first + (span.is_reversed ? span.count - skipped - count : skipped), count,
            span.is_reversed};
  }
};

void select_sorted_range(Call& call, ZrangeOptions options) {
  const std::size_t source = options.stores ? 2 : 1;
  if (!options.parse(call, source + 3)) return;
  SortedRange range(options.by.value_or(RangeBy::kRank), options.is_reversed.value_or(false));
  if (!range.parse(call, source + 1)) return;
  const std::optional<SortedSet> set = open_sorted_set(call, source);
  if (!set) return;
  const RankSpan span = options.limited(range.in(*set));
  if (!options.stores) {
    Output& reply = call.reply();
    return write_members(reply, *set, span, usual_score_style(reply, options.with_scores));
  }
  std::vector<CopiedMember> members;
  members.reserve(span.count);
  for (std::uint64_t i = 0; i < span.count; ++i) {
    const ScoredMember scored = set->at(span.first + i);
    members.push_back({scored.score, std::string(scored.member)});
  }
  store_members(call, 1, members);
}

void zrange(Call& call) { select_sorted_range(call, {}); }
void zrangestore(Call& call) { select_sorted_range(call, {.stores = true}); }
void zrevrange(Call& call) { select_sorted_range(call, {RangeBy::kRank, true}); }
void zrangebyscore(Call& call) { select_sorted_range(call, {RangeBy::kScore, false}); }
void zrevrangebyscore(Call& call) { select_sorted_range(call, {RangeBy::kScore, true}); }
void zrangebylex(Call& call) { select_sorted_range(call, {RangeBy::kMember, false}); }
void zrevrangebylex(Call& call) { select_sorted_range(call, {RangeBy::kMember, true}); }

void count_sorted_range(Call& call, RangeBy by, bool removes) {
  SortedRange range(by, false);
  if (!range.parse(call, 2)) return;
  std::optional<SortedSet> set = open_sorted_set(call, 1);
  if (!set) return;
  const RankSpan span = range.in(*set);
  if (removes) set->erase(span.first, span.count);
  if (removes && span.count != 0) call.notify(kSortedSetEvents, call.command().name, call[1]);
  call.reply().count(span.count);
}

void zcount(Call& call) { count_sorted_range(call, RangeBy::kScore, false); }
void zlexcount(Call& call) { count_sorted_range(call, RangeBy::kMember, false); }
void zremrangebyrank(Call& call) { count_sorted_range(call, RangeBy::kRank, true); }
void zremrangebyscore(Call& call) { count_sorted_range(call, RangeBy::kScore, true); }
void zremrangebylex(Call& call) { count_sorted_range(call, RangeBy::kMember, true); }

// clang-format off
constexpr auto kSortedSetRangeCommands = std::to_array<CommandInfo>({
    {"zrange", -4, kReads, kFirstKey, zrange, "1.2.0", "sorted-set",
     "List the members in a range of ranks, scores or members"},
    {"zrangestore", -5, kWrites | kDenyOom | kStoresInFirstKey, kFirstTwoKeys, zrangestore, "6.2.0",
     "sorted-set", "Copy a range of a sorted set to a key", unbounded_growth},
    {"zrevrange", -4, kReads, kFirstKey, zrevrange, "1.2.0", "sorted-set",
     "List the members in a range of ranks, counted from the highest score"},
    {"zrangebyscore", -4, kReads, kFirstKey, zrangebyscore, "1.0.5", "sorted-set",
     "List the members in a range of scores"},
    {"zrevrangebyscore", -4, kReads, kFirstKey, zrevrangebyscore, "2.2.0", "sorted-set",
     "List the members in a range of scores, in descending order"},
    {"zrangebylex", -4, kReads, kFirstKey, zrangebylex, "2.8.9", "sorted-set",
     "List the members between two strings"},
    {"zrevrangebylex", -4, kReads, kFirstKey, zrevrangebylex, "2.8.9", "sorted-set",
     "List the members between two strings, in descending order"},
    {"zcount", 4, kReads | kFast, kFirstKey, zcount, "2.0.0", "sorted-set",
     "Count the members in a range of scores"},
    {"zlexcount", 4, kReads | kFast, kFirstKey, zlexcount, "2.8.9", "sorted-set",
     "Count the members between two strings"},
    {"zremrangebyrank", 4, kWrites | kRemovesRanges, kFirstKey, zremrangebyrank, "2.0.0",
     "sorted-set", "Remove the members in a range of ranks"},
    {"zremrangebyscore", 4, kWrites | kRemovesRanges, kFirstKey, zremrangebyscore, "1.2.0",
     "sorted-set", "Remove the members in a range of scores"},
    {"zremrangebylex", 4, kWrites | kRemovesRanges, kFirstKey, zremrangebylex, "2.8.9",
     "sorted-set", "Remove the members between two strings"},
});
// clang-format on

}  // namespace

std::span<const CommandInfo> sorted_set_range_commands() { return kSortedSetRangeCommands; }

}  // namespace annulus::statemachine::kv::redis
