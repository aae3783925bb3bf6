// What the commands for sorted sets and for geo share: opening a set, and replying with members or
// storing them.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "services/redis/call.h"
#include "services/redis/sorted_sets/sorted_set.h"

namespace annulus::statemachine::kv::redis {

/// Opens the key in an argument. Replies with an error if it returns nothing.
std::optional<SortedSet> open_sorted_set(Call& call, std::size_t index);

/// Adjacent ranks. The direction says from which end they are read.
struct RankSpan {
  std::uint64_t first = 0;
  std::uint64_t count = 0;
  bool is_reversed = false;

  std::uint64_t operator[](std::uint64_t index) const {
    return first + (is_reversed ? count - 1 - index : index);
  }
};

enum class ScoreStyle : std::uint8_t {
  kNone,
  kFlat,    // Each score follows its member.
  kPaired,  // Each member is in an array with its score.
};

/// The style that WITHSCORES asks for.
inline ScoreStyle usual_score_style(const Output& reply, bool with_scores) {
  if (!with_scores) return ScoreStyle::kNone;
  return reply.resp3() ? ScoreStyle::kPaired : ScoreStyle::kFlat;
}

void write_members_header(Output& reply, std::uint64_t count, ScoreStyle style);
void write_member(Output& reply, const ScoredMember& scored, ScoreStyle style);
/// Writes an array of members.
void write_members(Output& reply, const SortedSet& set, const RankSpan& span, ScoreStyle style);

/// A result that is independent of the sets that it came from.
struct CopiedMember {
  double score = 0;
  std::string member;
};

/// Sorts as a sorted set does.
void sort_members(std::vector<CopiedMember>& members);
/// Replaces the key in an argument with a sorted set of different members, and replies with their
/// number. The command has kUnboundedGrowth.
void store_members(Call& call, std::size_t index, const std::vector<CopiedMember>& members);

/// The growth of a command that puts every `step`th argument from `first` on into its first key.
std::uint32_t growth_of_puts(Arguments arguments, std::size_t first, std::size_t step);

}  // namespace annulus::statemachine::kv::redis
