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

TEST_P(RecovererTest, AFallbackStopsWaitingWhenTheLogsHaveMovedOn) {
  constexpr std::uint64_t kWrites = 1'200;
  cluster_.damage(newest_, rewritten_[0]);
  for (const std::uint32_t host : bed_.nodes()) bed_.cut(host, newest_);
  bed_.restart_replica(newest_);
  bed_.start(1, {.value_bytes = 8'000, .keys = 8, .commands = kWrites, .per_second = 1'000});
  bed_.run_for(7 * kSecond);
  ASSERT_EQ(bed_.client(1).answered(), kWrites);
  ASSERT_GT(bed_.counter(Testbed::kSpare, "log", "trimmed_below"),
            raw(cluster_.root(newest_).through) + 1);

  bed_.mend_cuts();
  ASSERT_TRUE(bed_.run_until([this] { return bed_.holds_state(newest_); }, 10 * kSecond));
  bed_.run_for(500 * kMillisecond);
  EXPECT_EQ(fallbacks(), 1U);
  EXPECT_EQ(bed_.state_hash(newest_), bed_.state_hash(middle_));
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

/// Its successor would offer the root to the peers without a check of its own.
TEST_P(LongLogTest, AReplicaOfAnotherHistoryIsRefusedInsteadOfFallingBack) {
  DamagedRoots other(3, GetParam(), 2);
  const std::uint32_t host = other.by_age()[0];
  for (const std::uint32_t unit : rewritten_) other.damage(host, unit);
  cluster_.write_more_and_cut_power();
  for (const std::uint32_t replica : bed_.replicas()) bed_.stop_node(replica);
  bed_.platter(host) = other.bed().platter(host)->clone();
  bed_.start_node(host);

  const auto is_refused = [&] { return bed_.learner(host).checks().refused(); };
  ASSERT_FALSE(bed_.run_until(is_refused, 2 * kSecond)) << "it had room for the whole log";
  EXPECT_TRUE(bed_.run_until(is_refused, 10 * kSecond));
  EXPECT_EQ(bed_.learner(host).checks().history_check().refusal(),
            consensus::HistoryCheck::Refusal::kForked);
  EXPECT_EQ(fallbacks(), 0U);
}

}  // namespace
}  // namespace annulus::sim
