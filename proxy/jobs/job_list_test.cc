#include "proxy/jobs/job_list.h"

#include "proxy/cluster/cluster_level.h"
#include "proxy/debugging/client_pause.h"
#include "proxy/eviction/evictor.h"
#include "tests/support/job_fixture.h"

namespace annulus::proxy {
namespace {

class JobListTest : public JobTest {
 protected:
  int times_reached_ = 0;
  ClusterLevel level_{sessions_, [this] { ++times_reached_; }};
  ClientPause pause_{state_, sessions_, connections_};
  Evictor evictor_{state_, sessions_, 8'192};
  JobList<ClusterLevel, ClientPause, Evictor> jobs_{level_, pause_, evictor_};
};

TEST_F(JobListTest, IdleJobsSendNothingAndLetTheThreadSleep) {
  run_for(jobs_, 100 * kMillisecond);
  EXPECT_EQ(answers_, 0u);
  EXPECT_EQ(jobs_.deadline(now_), kNever);
}

/// Both jobs give their first command the id 0.
TEST_F(JobListTest, AnAnswerReachesOnlyTheJobThatHasAsked) {
  run_for(jobs_, 100 * kMillisecond);
  shared_.store_limit_bytes = 64u << 20;
  state_.eviction =
      state_.eviction.changed_to(statemachine::kv::EvictionPolicy::kAllKeysLru, false);
  EXPECT_FALSE(level_.is_known_below(now_));
  ASSERT_TRUE(
      run_until(jobs_, [&] { return level_.is_reached() && evictor_.admits(0, 100, now_); }));
  EXPECT_GE(answers_, 3u);
  EXPECT_EQ(times_reached_, 1);
}

TEST_F(JobListTest, PollsAJobOnlyInItsPhase) {
  pause_.extend(ClientPause::Mode::kAll, now_);
  jobs_.poll<TurnPhase::kBeforeCommands>(now_);
  jobs_.poll<TurnPhase::kAfterAnswers>(now_);
  EXPECT_EQ(jobs_.deadline(now_), now_);
  jobs_.poll<TurnPhase::kAfterCommands>(now_);
  EXPECT_EQ(jobs_.deadline(now_), kNever);
}

TEST_F(JobListTest, TheDeadlineIsTheEarliestOfAllJobs) {
  pause_.extend(ClientPause::Mode::kAll, now_ + kSecond);
  EXPECT_EQ(jobs_.deadline(now_), now_ + kSecond);
  state_.eviction =
      state_.eviction.changed_to(statemachine::kv::EvictionPolicy::kAllKeysLru, false);
  ASSERT_LT(evictor_.deadline(now_), now_ + kSecond);
  EXPECT_EQ(jobs_.deadline(now_), evictor_.deadline(now_));
}

}  // namespace
}  // namespace annulus::proxy
