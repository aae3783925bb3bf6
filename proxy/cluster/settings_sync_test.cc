#include "proxy/cluster/settings_sync.h"

#include "tests/support/job_fixture.h"

namespace annulus::proxy {
namespace {

class SettingsSyncTest : public JobTest, private SettingsSync::Sink {
 protected:
  void on_new_settings(bool /*were_users_known*/) override {}
  bool await_first_reading() {
    return run_until(jobs_, [this] { return !settings_.is_outdated(now_); });
  }

  ChunkPool chunks_{4};
  ReplyQueue replies_{state_, connections_, chunks_, 1};
  SettingsSync settings_{state_, client_, sessions_, connections_, replies_, *this};
  JobList<SettingsSync> jobs_{settings_};
};

TEST_F(SettingsSyncTest, AProxyWithoutClientsReadsEmptySettingsOnlyOnce) {
  EXPECT_TRUE(settings_.is_outdated(now_));
  ASSERT_TRUE(await_first_reading());
  run_for(jobs_, 3 * kSecond / 2);
  EXPECT_EQ(answers_, 1u);
  EXPECT_EQ(jobs_.deadline(now_), kNever);
}

TEST_F(SettingsSyncTest, AProxyWithClientsReadsEverySecond) {
  state_.counters[ProxyCounter::kConnectionsOpen].set(1);
  ASSERT_TRUE(await_first_reading());
  run_for(jobs_, 3 * kSecond / 2);
  EXPECT_EQ(answers_, 2u);
}

TEST_F(SettingsSyncTest, OldSettingsAreReadAgainWhenTheyAreNeeded) {
  ASSERT_TRUE(await_first_reading());
  run_for(jobs_, 3 * kSecond / 2);
  EXPECT_FALSE(settings_.ensure_current(now_));
  EXPECT_TRUE(run_until(jobs_, [this] { return settings_.ensure_current(now_); }));
  EXPECT_EQ(answers_, 2u);
}

}  // namespace
}  // namespace annulus::proxy
