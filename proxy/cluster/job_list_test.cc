#include "proxy/cluster/job_list.h"

#include "proxy/cluster/evictor.h"
#include "proxy/features/debugging/client_pause.h"
#include "tests/support/job_fixture.h"

namespace annulus::proxy {
namespace {

/// It reads the store's status once, when it is told to.
class StatusReader final : public BackgroundJob {
 public:
  explicit StatusReader(SessionPool& sessions) : sessions_(sessions) {}
  void poll(Nanos now) override {
    if (!is_wanted) return;
    const statemachine::kv::KvRequest request{.op = statemachine::kv::KvOp::kStatus};
    std::vector<std::byte> body(body_bytes(request));
    encode(request, body);
    is_wanted = !sessions_.submit_own(0, statemachine::kReadOnly, body, tag_for(0), now);
  }
  void on_answer(const statemachine::Completion& /*completion*/, Nanos /*now*/) override {
    ++answers;
  }

  bool is_wanted = false;
  int answers = 0;

 private:
  SessionPool& sessions_;
};

class JobListTest : public JobTest {
 protected:
  StatusReader reader_{sessions_};
  PerThread<ClientPause> pauses_;
  ClientPause pause_{state_, pauses_, sessions_, connections_};
  Evictor evictor_{state_, sessions_, 8'192};
  JobList<StatusReader, ClientPause, Evictor> jobs_{reader_, pause_, evictor_};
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
  reader_.is_wanted = true;
  ASSERT_TRUE(
      run_until(jobs_, [&] { return reader_.answers != 0 && evictor_.admits(0, 100, now_); }));
  EXPECT_GE(answers_, 3u);
  EXPECT_EQ(reader_.answers, 1);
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
