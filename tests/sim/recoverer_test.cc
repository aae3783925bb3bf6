// What the Recoverer does about damaged checkpoints, with real peers and acceptors around it.
// lost_source_test.cc covers its fallback from a peer that falls silent.
#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "tests/sim/faults/damaged_roots.h"

namespace annulus::sim {
namespace {

class RecovererTest : public testing::TestWithParam<const char*> {
 protected:
  explicit RecovererTest(const recovery::TransferOptions& transfer = {})
      : cluster_(3, GetParam(), 1, transfer) {}

  void SetUp() override {
    const recovery::Catalog& older = cluster_.root(middle_);
    for (std::uint32_t unit = 1; unit < older.units.size(); ++unit) {
      const recovery::StoredUnit& newer = cluster_.root(newest_).units[unit];
      if (newer.record.image_instance > raw(older.through) && newer.pieces.empty() &&
          !older.units[unit].image.empty() && older.units[unit].pieces.empty()) {
        rewritten_.push_back(unit);
      }
    }
    ASSERT_GE(rewritten_.size(), 2U);
  }

  void damage_except_on(std::uint32_t intact, std::uint32_t unit) {
    for (const std::uint32_t host : bed_.replicas()) {
      if (host != intact) cluster_.damage(host, unit);
    }
  }
  void damage_crosswise() {
    damage_except_on(newest_, rewritten_[0]);
    damage_except_on(middle_, rewritten_[1]);
  }
  std::uint32_t fallbacks() {
    return bed_.fallbacks(newest_) + bed_.fallbacks(middle_) + bed_.fallbacks(oldest_);
  }

  DamagedRoots cluster_;
  Testbed& bed_ = cluster_.bed();
  const std::uint32_t newest_ = cluster_.by_age()[0];
  const std::uint32_t middle_ = cluster_.by_age()[1];
  const std::uint32_t oldest_ = cluster_.by_age()[2];
  /// The units that neither of the two newer checkpoints can give as of the other one.
  std::vector<std::uint32_t> rewritten_;
};
INSTANTIATE_TEST_SUITE_P(All, RecovererTest, testing::Values("ranges", "ondemand", "classic"),
                         [](const auto& each) { return std::string(each.param); });

TEST_P(RecovererTest, AnIntactPeerMakesAFallbackUnnecessary) {
  damage_except_on(newest_, rewritten_[0]);
  cluster_.cut_power();
  EXPECT_EQ(cluster_.await_repair(2 * kSecond), "");
  EXPECT_EQ(fallbacks(), 0U);
}

TEST_P(RecovererTest, ClassesOfDifferentRootsAreCombined) {
  damage_crosswise();
  cluster_.cut_power();
  EXPECT_EQ(cluster_.await_repair(10 * kSecond), "");
  EXPECT_GE(fallbacks(), 1U);
}

TEST_P(RecovererTest, ASalvageIsRepeatedWhenAnotherRootAppears) {
  damage_crosswise();
  cluster_.cut_power();
  bed_.stop_node(middle_);
  bed_.run_for(12 * kSecond);
  ASSERT_FALSE(bed_.holds_state(newest_));
  bed_.start_node(middle_);
  EXPECT_EQ(cluster_.await_repair(10 * kSecond), "");
}

TEST_P(RecovererTest, ALostClassCausesNoEndlessFallbacks) {
  for (const std::uint32_t host : bed_.replicas()) cluster_.damage(host, rewritten_[0]);
  cluster_.cut_power();
  bed_.run_for(18 *
               kSecond);  // The three replicas may wait 5 s for their peers, one after another.
  const std::uint32_t tried = fallbacks();
  bed_.run_for(7 * kSecond);
  EXPECT_EQ(fallbacks(), tried);
  for (const std::uint32_t host : bed_.replicas()) EXPECT_FALSE(bed_.holds_state(host));
}

TEST_P(RecovererTest, ARunningPeerGivesAClassThatIsDamagedOnAllDisks) {
  for (const std::uint32_t host : bed_.replicas()) cluster_.damage(host, rewritten_[0]);
  bed_.restart_replica(middle_);
  bed_.restart_replica(oldest_);
  EXPECT_EQ(cluster_.await_repair(10 * kSecond), "");
}

/// The next replica offers the root at once, so this one must have verified its history.
TEST_P(RecovererTest, AFallbackWaitsForTheAcceptors) {
  damage_crosswise();
  cluster_.cut_power();
  for (std::uint32_t host = 0; host < Testbed::kFirstReplica; ++host) bed_.stop_node(host);
  bed_.run_for(7 * kSecond);
  EXPECT_EQ(fallbacks(), 0U);
  for (std::uint32_t host = 0; host < Testbed::kFirstReplica; ++host) bed_.start_node(host);
  EXPECT_EQ(cluster_.await_repair(10 * kSecond), "");
}

/// A replica that lacks a class has no room for all that was ordered after its checkpoint.
class LongLogTest : public RecovererTest {
 protected:
  LongLogTest() : RecovererTest({.log_bytes = 320U << 10U, .waiting_bytes = 256U << 10U}) {}
};
INSTANTIATE_TEST_SUITE_P(All, LongLogTest, testing::Values("ranges", "classic"),
                         [](const auto& each) { return std::string(each.param); });

TEST_P(LongLogTest, ReplicasStillGiveEachOtherTheirRoots) {
  damage_crosswise();
  cluster_.write_more_and_cut_power();
  EXPECT_EQ(cluster_.await_repair(20 * kSecond), "");
}

}  // namespace
}  // namespace annulus::sim
