#include "consensus/membership/join_requests.h"

#include <gtest/gtest.h>

namespace annulus::consensus {
namespace {

Join replica_join(std::uint64_t incarnation) {
  return {incarnation, 1u, static_cast<std::uint8_t>(JoinKind::kReplica), {}};
}

TEST(JoinRequests, AnAcceptorCountsAsLostWhileItsAddressAsksToJoin) {
  JoinRequests joins;
  joins.note_lost({1, 10}, kSecond);
  EXPECT_TRUE(joins.is_lost({1, 10}, 2 * kSecond));
  EXPECT_FALSE(joins.is_lost({1, 11}, 2 * kSecond));
  EXPECT_FALSE(joins.is_lost({1, 10}, 3 * kSecond));
}

TEST(JoinRequests, ACandidateIsItsLatestStartUntilItFallsSilentOrJoins) {
  JoinRequests joins;
  joins.note_candidate({1, 10}, replica_join(7), kSecond);
  joins.note_candidate({1, 10}, replica_join(8), kSecond);
  EXPECT_EQ(joins.candidate({1, 10}, JoinKind::kReplica, kSecond), 8u);
  EXPECT_FALSE(joins.candidate({1, 10}, JoinKind::kAcceptor, kSecond));
  EXPECT_FALSE(joins.candidate({1, 10}, JoinKind::kReplica, 2 * kSecond));
  joins.forget_candidates({.learners = {{NodeId{4}, {1, 10}}}});
  EXPECT_FALSE(joins.candidate({1, 10}, JoinKind::kReplica, kSecond));
}

}  // namespace
}  // namespace annulus::consensus
