// The commands for sorted sets that work on single members, or list them in no particular order.
#include <algorithm>
#include <array>
#include <cmath>

#include "services/redis/elements.h"
#include "services/redis/families.h"
#include "services/redis/sorted_sets/sorted_set_calls.h"

namespace annulus::statemachine::kv::redis {
namespace {

struct ZaddOptions {
  bool only_new = false;
  bool only_existing = false;
  bool only_greater = false;
  bool only_less = false;
  bool counts_changes = false;
  bool increments = false;
  std::size_t first_score = 2;

  explicit ZaddOptions(Arguments arguments) {
    for (; first_score < arguments.size() && may_be_option(arguments[first_score]); ++first_score) {
      bool* const option = find(arguments[first_score]);
      if (option == nullptr) break;
      *option = true;
    }
  }

  static bool may_be_option(std::string_view word) { return !word.empty() && word[0] > '9'; }

  [[gnu::noinline]] bool* find(std::string_view word) {
    if (equals_ignoring_case(word, "nx")) return &only_new;
    if (equals_ignoring_case(word, "xx")) return &only_existing;
    if (equals_ignoring_case(word, "gt")) return &only_greater;
    if (equals_ignoring_case(word, "lt")) return &only_less;
    if (equals_ignoring_case(word, "ch")) return &counts_changes;
    return equals_ignoring_case(word, "incr") ? &increments : nullptr;
  }

  /// Returns an empty text if the options fit each other and the number of arguments.
  std::string_view error(std::size_t arguments) const {
    const std::size_t rest = arguments - first_score;
    if (rest == 0 || rest % 2 != 0) return kSyntaxError;
    if (only_new && only_existing) {
      return "ERR XX and NX options at the same time are not compatible";
    }
    if ((only_new && (only_greater || only_less)) || (only_greater && only_less)) {
      return "ERR GT, LT, and/or NX options at the same time are not compatible";
    }
    if (increments && rest > 2) return "ERR INCR option supports a single increment-element pair";
    return {};
  }
};

enum class ZaddOutcome : std::uint8_t { kSkipped, kUnchanged, kChanged, kAdded, kNotANumber };

/// After an increment, `score` is the sum.
ZaddOutcome add_scored_member(SortedSet& set, const ZaddOptions& options, std::string_view member,
                              double& score) {
  const std::optional<SortedSet::Place> place = set.find(member);
  if (place ? options.only_new : options.only_existing) return ZaddOutcome::kSkipped;
  if (!place) {
    set.insert(member, score);
    return ZaddOutcome::kAdded;
  }
  if (options.increments) score += set.score_at(*place);
  if (std::isnan(score)) return ZaddOutcome::kNotANumber;
  if ((options.only_greater && score <= set.score_at(*place)) ||
      (options.only_less && score >= set.score_at(*place))) {
    return ZaddOutcome::kSkipped;
  }
  return set.rescore(*place, member, score) ? ZaddOutcome::kChanged : ZaddOutcome::kUnchanged;
}

void add_scored_members(Call& call, const ZaddOptions& options) {
  if (const std::string_view error = options.error(call.size()); !error.empty()) {
    return call.error(error);
  }
  // All scores are checked before anything changes. Going backwards leaves the first in `score`.
  double score = 0;
  for (std::size_t i = call.size(); i > options.first_score; i -= 2) {
    if (!call.real(i - 2, score)) return;
  }
  std::optional<SortedSet> set = open_sorted_set(call, 1);
  if (!set) return;
  std::uint64_t counted = 0;
  bool has_changed = false;
  ZaddOutcome outcome{};
  for (std::size_t i = options.first_score; i < call.size(); i += 2) {
    if (i != options.first_score) parse_double(call[i], score);
    outcome = add_scored_member(*set, options, call[i + 1], score);
    if (outcome == ZaddOutcome::kAdded ||
        (outcome == ZaddOutcome::kChanged && options.counts_changes)) {
      ++counted;
    }
    has_changed |= outcome == ZaddOutcome::kAdded || outcome == ZaddOutcome::kChanged;
  }
  if (has_changed) call.notify(kSortedSetEvents, options.increments ? "zincr" : "zadd", call[1]);
  if (!options.increments) return call.reply().count(counted);
  if (outcome == ZaddOutcome::kNotANumber) {
    return call.error("ERR resulting score is not a number (NaN)");
  }
  outcome == ZaddOutcome::kSkipped ? call.reply().null() : call.reply().real(score);
}

void zadd(Call& call) { add_scored_members(call, ZaddOptions(call.arguments())); }

void zincrby(Call& call) {
  ZaddOptions options(call.arguments());
  options.increments = true;
  add_scored_members(call, options);
}

std::uint32_t zadd_growth(Arguments arguments) {
  return growth_of_puts(arguments, ZaddOptions(arguments).first_score + 1, 2);
}

void zrem(Call& call) {
  std::optional<SortedSet> set = open_sorted_set(call, 1);
  if (!set) return;
  const std::uint64_t old_size = set->size();
  for (std::size_t i = 2; i < call.size(); ++i) {
    if (const std::optional<std::uint64_t> rank = set->rank_of(call[i])) set->erase(*rank);
  }
  if (set->size() != old_size) call.notify(kSortedSetEvents, "zrem", call[1]);
  call.reply().count(old_size - set->size());
}

void zcard(Call& call) {
  if (const std::optional<SortedSet> set = open_sorted_set(call, 1))
    call.reply().count(set->size());
}

void write_scores(Call& call, const SortedSet& set) {
  for (std::size_t i = 2; i < call.size() && !call.reply().overflowed(); ++i) {
    const std::optional<double> score = set.score_of(call[i]);
    score ? call.reply().real(*score) : call.reply().null();
  }
}

void zscore(Call& call) {
  if (const std::optional<SortedSet> set = open_sorted_set(call, 1)) write_scores(call, *set);
}

void zmscore(Call& call) {
  const std::optional<SortedSet> set = open_sorted_set(call, 1);
  if (!set) return;
  call.reply().array(call.size() - 2);
  write_scores(call, *set);
}

void write_rank(Call& call, bool is_reversed) {
  const bool with_score = call.size() > 3;
  if (call.size() > 4) return call.arity_error();
  if (with_score && !call.is(3, "withscore")) return call.error(kSyntaxError);
  const std::optional<SortedSet> set = open_sorted_set(call, 1);
  if (!set) return;
  const std::optional<std::uint64_t> rank = set->rank_of(call[2]);
  if (!rank) return with_score ? call.reply().null_array() : call.reply().null();
  if (with_score) call.reply().array(2);
  call.reply().count(is_reversed ? set->size() - 1 - *rank : *rank);
  if (with_score) call.reply().real(set->at(*rank).score);
}

void zrank(Call& call) { write_rank(call, false); }
void zrevrank(Call& call) { write_rank(call, true); }

void zrandmember(Call& call) {
  std::optional<RandomCount> count;
  if (call.size() > 2 && !(count = RandomCount::parse(call, "withscores"))) return;
  const std::optional<SortedSet> set = open_sorted_set(call, 1);
  if (!set) return;
  Output& reply = call.reply();
  if (!count) {
    return set->empty() ? reply.null() : reply.bulk(set->at(call.random(set->size())).member);
  }
  count->reply(call, set->size(), [&](std::uint64_t rank) {
    write_member(reply, set->at(rank), count->with_values ? ScoreStyle::kFlat : ScoreStyle::kNone);
  });
}

/// A set whose index is incomplete is small, and is returned at once.
void zscan(Call& call) {
  ElementScan scan;
  if (!scan.parse_cursor(call)) return;
  const std::optional<SortedSet> set = open_sorted_set(call, 1);
  if (!set || (!set->empty() && !scan.parse_options(call))) return;
  const bool uses_index = set->is_fully_indexed();
  std::uint64_t first = 0;
  std::uint64_t end = set->size();
  if (uses_index) {
    first = set->first_position_from(static_cast<std::uint32_t>(scan.cursor));
    end = first + std::min(static_cast<std::uint64_t>(scan.count), set->size() - first);
    while (end < set->size() && set->hash_at(end) == set->hash_at(end - 1)) ++end;
  }
  Output& reply = call.reply();
  reply.array(2);
  reply.bulk(NumberText(std::uint64_t{end < set->size() ? set->hash_at(end) : 0}).view());
  const std::size_t mark = reply.mark();
  std::uint64_t written = 0;
  for (std::uint64_t i = first; i < end && !reply.overflowed(); ++i) {
    const ScoredMember scored = set->at(uses_index ? set->rank_at(i) : i);
    if (!scan.matches(scored.member)) continue;
    reply.bulk(scored.member);
    if (scan.with_values) reply.bulk(NumberText(scored.score).view());
    written += scan.with_values ? 2 : 1;
  }
  reply.array_at(mark, written);
}

// clang-format off
constexpr auto kSortedSetMemberCommands = std::to_array<CommandInfo>({
    {"zadd", -4, kWrites | kDenyOom | kFast, kFirstKey, zadd, "1.2.0", "sorted-set",
     "Add members to a sorted set, or change their scores", zadd_growth},
    {"zincrby", 4, kWrites | kDenyOom | kFast | kRevealsContent, kFirstKey, zincrby, "1.2.0",
     "sorted-set", "Add a number to the score of a member", zadd_growth},
    {"zrem", -3, kWrites | kFast, kFirstKey, zrem, "1.2.0", "sorted-set",
     "Remove members, and return how many existed"},
    {"zcard", 2, kReads | kFast | kHidesContent, kFirstKey, zcard, "1.2.0", "sorted-set",
     "Count the members of a sorted set"},
    {"zscore", 3, kReads | kFast, kFirstKey, zscore, "1.2.0", "sorted-set",
     "Return the score of a member"},
    {"zmscore", -3, kReads | kFast, kFirstKey, zmscore, "6.2.0", "sorted-set",
     "Return the scores of several members"},
    {"zrank", -3, kReads | kFast | kOptionsSinceLevel4, kFirstKey, zrank, "2.0.0", "sorted-set",
     "Count the members that come before a member"},
    {"zrevrank", -3, kReads | kFast | kOptionsSinceLevel4, kFirstKey, zrevrank, "2.0.0",
     "sorted-set", "Count the members that come after a member"},
    {"zrandmember", -2, kReads, kFirstKey, zrandmember, "6.2.0", "sorted-set",
     "Return members that are chosen at random"},
    {"zscan", -3, kReads, kFirstKey, zscan, "2.8.0", "sorted-set",
     "List the members of a sorted set with their scores, a few at a time"},
});
// clang-format on

}  // namespace

std::span<const CommandInfo> sorted_set_member_commands() { return kSortedSetMemberCommands; }

}  // namespace annulus::statemachine::kv::redis
