#include "proxy/cluster/evictor.h"

#include "tests/support/job_fixture.h"

namespace annulus::proxy {
namespace {

class EvictorTest : public JobTest {
 protected:
  static constexpr std::uint32_t kWriteBytes = 4'096;

  EvictorTest() {
    shared_.store_limit_bytes = 64u << 20;
    state_.eviction =
        state_.eviction.changed_to(statemachine::kv::EvictionPolicy::kAllKeysLru, false);
  }
  bool admits_write() { return evictor_.admits(0, kWriteBytes, now_); }
  bool await_allowance() {
    return run_until(jobs_, [this] { return admits_write(); });
  }

  Evictor evictor_{state_, sessions_, 2 * kWriteBytes};
  JobList<Evictor> jobs_{evictor_};
};

TEST_F(EvictorTest, AsksNothingUntilTheStoreHasReportedItsLimit) {
  shared_.store_limit_bytes = 0;
  run_for(jobs_, 100 * kMillisecond);
  EXPECT_TRUE(admits_write());
  EXPECT_EQ(answers_, 0u);
}

TEST_F(EvictorTest, WritesWaitForTheNextSurveyOnceTheAllowanceIsUsedUp) {
  EXPECT_FALSE(admits_write());
  ASSERT_TRUE(await_allowance());
  Connection writer;
  for (std::uint64_t bytes = 0; admits_write(); bytes += kWriteBytes) {
    ASSERT_LT(bytes, shared_.store_limit_bytes);
    evictor_.charge(writer, 0, kWriteBytes);
  }
  EXPECT_TRUE(await_allowance());
}

TEST_F(EvictorTest, AWriteWaitsOneSecondAtMostForASilentCluster) {
  ASSERT_TRUE(await_allowance());
  is_cluster_running_ = false;
  evictor_.on_limit_changed();
  const Nanos began_at = now_;
  EXPECT_TRUE(run_until(
      jobs_, [this] { return admits_write(); }, 2 * kSecond));
  EXPECT_EQ(now_ - began_at, kSecond);
}

}  // namespace
}  // namespace annulus::proxy
