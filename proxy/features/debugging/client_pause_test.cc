#include "proxy/features/debugging/client_pause.h"

#include <array>
#include <string_view>

#include "tests/support/job_fixture.h"

namespace annulus::proxy {
namespace {

class ClientPauseTest : public JobTest {
 protected:
  bool holds(std::string_view command, std::string_view argument) {
    const std::array<std::string_view, 3> arguments{command, argument, "0"};
    Connection connection;
    return pause_.holds(connection, *find_command(command), arguments, now_);
  }

  PerThread<ClientPause> pauses_;
  ClientPause pause_{state_, pauses_, sessions_, connections_};
  JobList<ClientPause> jobs_{pause_};
};

TEST_F(ClientPauseTest, HoldsWritesUntilItsDeadline) {
  pause_.extend(ClientPause::Mode::kWrites, now_ + 10 * kMillisecond);
  EXPECT_TRUE(holds("set", "key"));
  EXPECT_FALSE(holds("mget", "key"));
  EXPECT_EQ(state_.observers, 1u);
  run_for(jobs_, jobs_.deadline(now_) - now_);
  EXPECT_FALSE(holds("set", "key"));
  EXPECT_EQ(state_.observers, 0u);
}

TEST_F(ClientPauseTest, AsksOnceAboutAStoredScriptAndHoldsAnUnknownOne) {
  pause_.extend(ClientPause::Mode::kWrites, now_ + kSecond);
  EXPECT_TRUE(holds("fcall", "unknown"));
  ASSERT_TRUE(run_until(jobs_, [this] { return answers_ != 0; }));
  EXPECT_TRUE(holds("fcall", "unknown"));
  run_for(jobs_, 50 * kMillisecond);
  EXPECT_EQ(answers_, 1u);
}

}  // namespace
}  // namespace annulus::proxy
