#include "consensus/learner/pending_queries.h"

#include <gtest/gtest.h>

namespace annulus::consensus {
namespace {

TEST(PendingQueries, ReplacesTheQueryThatHasWaitedLongest) {
  PendingQueries queries;
  const auto entry_of = [&](std::uint64_t sequence) {
    return &queries.find_or_start({.id = {.sequence = sequence}, .bytes = 5'000});
  };
  const PendingQueries::Entry* const first = entry_of(1);
  const PendingQueries::Entry* const second = entry_of(2);
  for (std::uint64_t i = 3; i <= PendingQueries::kCapacity; ++i) entry_of(i);
  EXPECT_EQ(entry_of(1), first);
  EXPECT_EQ(entry_of(100), second);
  EXPECT_EQ(second->assembly.value().id.sequence, 100u);
}

}  // namespace
}  // namespace annulus::consensus
