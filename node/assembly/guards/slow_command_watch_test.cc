#include "node/assembly/guards/slow_command_watch.h"

#include <gtest/gtest.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <sys/prctl.h>
#include <sys/syscall.h>

#include <array>
#include <cerrno>
#include <cstddef>

#include "tests/support/fragile_service.h"

namespace annulus::tools {
namespace {

using consensus::Instance;
using statemachine::CommandStatus;
using statemachine::Replies;

/// The test's thread plays a worker that replays three commands of a service in one call.
class SlowCommandWatchTest : public testing::Test {
 protected:
  void SetUp() override { trace_.set_instances(instances_); }
  /// Waits for a gauge of that stage, and returns its name.
  std::string shown_as(std::string_view stage) const {
    for (int waited_ms = 0; waited_ms < 60'000; waited_ms += 10) {
      for (const dataplane::Registry::Gauge& gauge : registry_.gauges()) {
        if (gauge.stage == stage) return gauge.name;
      }
      std::this_thread::sleep_for(std::chrono::milliseconds(10));
    }
    return "";
  }

  const std::array<std::byte, 8> bytes_{};
  const std::array<statemachine::Command, 3> commands_{{{nullptr, std::span(bytes_).first(4)},
                                                        {nullptr, std::span(bytes_).first(5)},
                                                        {nullptr, std::span(bytes_).first(6)}}};
  const std::array<Instance, 3> instances_{Instance{70}, Instance{80}, Instance{90}};
  std::array<std::byte, 3 * statemachine::kReplyBytesLeast> memory_{};
  std::array<Replies::Entry, 3> entries_{};
  Replies replies_{memory_, entries_, statemachine::kReplyBytesLeast};
  FragileService service_{1};
  statemachine::CallTrace trace_{replies_};
  dataplane::Registry registry_;
  SlowCommandWatch watch_{"replica1", {&trace_}, registry_};
};

TEST_F(SlowCommandWatchTest, NamesTheCommandThatAnyServiceHasReachedWithinACall) {
  ASSERT_TRUE(watch_.start().ok());
  replies_.done(CommandStatus::kOk);
  trace_.begin_call(service_, commands_);
  const std::string name = "a command of service 'fragile' (5 bytes) at instance 80";
  EXPECT_EQ(shown_as(kSlowCommandStage), name);
  trace_.end_call();
  EXPECT_EQ(shown_as(kEndedSlowCommandStage), name);
  EXPECT_EQ(registry_.gauges().size(), 1U);
}

TEST_F(SlowCommandWatchTest, QuickCallsCountAsOneOnlyWithinAnAtomicGroup) {
  ASSERT_TRUE(watch_.start().ok());
  const auto call_quickly = [&] {
    trace_.begin_call(service_, commands_);
    std::this_thread::sleep_for(std::chrono::milliseconds(20));
    trace_.end_call();
  };
  for (int call = 0; call < 75; ++call) call_quickly();
  EXPECT_TRUE(registry_.gauges().empty());
  trace_.begin_group();
  for (int call = 0; call < 3'000 && registry_.gauges().empty(); ++call) call_quickly();
  EXPECT_TRUE(shown_as(kSlowCommandStage).starts_with("a transaction"));
}

/// The filter applies to the calling thread and to those that it starts.
bool forbid_process_vm_readv() {
  std::array<sock_filter, 4> rules{{BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(seccomp_data, nr)),
                                    BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_process_vm_readv, 0, 1),
                                    BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ERRNO | EPERM),
                                    BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW)}};
  const sock_fprog program{rules.size(), rules.data()};
  return prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) == 0 &&
         prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &program) == 0;
}

TEST_F(SlowCommandWatchTest, ReportsOnlyWhatItKnowsWhereItMayNotReadTheCommand) {
  bool is_forbidden = false;
  std::thread([&] {
    is_forbidden = forbid_process_vm_readv();
    EXPECT_TRUE(watch_.start().ok());
  }).join();
  if (!is_forbidden) GTEST_SKIP() << "This kernel has no seccomp filters.";
  trace_.begin_call(service_, commands_);
  EXPECT_EQ(shown_as(kSlowCommandStage), "a command");
}

}  // namespace
}  // namespace annulus::tools
