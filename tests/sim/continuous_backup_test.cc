// The fetcher of a continuous backup follows simulated acceptors through loss and power cuts.
#include <gtest/gtest.h>

#include <map>
#include <memory>
#include <string>

#include "tests/sim/cluster/testbed.h"
#include "tools/cli/recorder/log_fetcher.h"

namespace annulus::sim {
namespace {

/// What the backup has on its disk. It outlasts the backup's crashes.
struct RecordedLog {
  recovery::ArchiveRecord last;
  consensus::OrderHistory history;
  std::map<consensus::Instance, recovery::ArchiveRecord> records;
};

class BackupStage final : public dataplane::Stage {
 public:
  BackupStage(const statemachine::ClientOptions& options, const consensus::Configuration& members,
              dataplane::Transport& links, RecordedLog& log)
      : log_(log),
        fetcher_({.cluster = options.cluster, .epoch = options.epoch, .value_bytes_max = 65'536},
                 members, links, calendar_) {
    clock_.error_ms = 7'200'000;
    fetcher_.continue_after(log.last);
  }

  dataplane::PollResult poll(Nanos now, std::uint32_t /*budget*/) override {
    now_ = now;
    EXPECT_TRUE(fetcher_.step({.last = log_.last.instance}).ok());
    while (const auto record = fetcher_.next()) {
      EXPECT_EQ(record->instance, log_.history.below());
      log_.history.append(record->value);
      log_.last = *record;
      log_.last.bytes = {};
      log_.records[record->instance] = log_.last;
    }
    EXPECT_FALSE(fetcher_.has_other_history());
    return {0, now + kMillisecond};
  }
  const char* name() const override { return "backup"; }

 private:
  RecordedLog& log_;
  Nanos now_ = 0;
  SimHostClock clock_{[this] { return now_; }};
  tools::RecorderClock calendar_{clock_};
  tools::LogFetcher fetcher_;
};

class ContinuousBackupTest : public testing::TestWithParam<std::uint64_t> {
 protected:
  static constexpr std::uint32_t kBackupHost = Testbed::kFirstClient + 1;
  /// With values of 8 KB, a log holds about 1,300 of them, which is two seconds of the load.
  static constexpr std::uint32_t kLogBlocks = 4'096;
  static constexpr std::uint64_t kWrites = 3'000;

  static TestbedOptions with_frequent_checkpoints() {
    TestbedOptions options{.clients = 2, .log_blocks = kLogBlocks, .seed = GetParam()};
    options.recovery.store.replay_bytes = 256U << 10U;
    return options;
  }
  void SetUp() override {
    start_backup();
    bed_.run_for(100 * kMillisecond);
    bed_.start(0, {.value_bytes = 8'000, .keys = 8, .commands = kWrites, .per_second = 600});
    bed_.run_for(100 * kMillisecond);
  }
  void start_backup() {
    bed_.replace_client(1, [this](const auto& options, const auto& members, auto& links) {
      return std::make_unique<BackupStage>(options, members, links, log_);
    });
  }
  void await_all_writes() {
    EXPECT_TRUE(
        bed_.run_until([this] { return bed_.client(0).answered() == kWrites; }, 8 * kSecond));
    EXPECT_EQ(bed_.failure(), "");
  }

  RecordedLog log_;
  Testbed bed_{with_frequent_checkpoints()};
};
INSTANTIATE_TEST_SUITE_P(Seeds, ContinuousBackupTest, testing::Range<std::uint64_t>(1, 3));

TEST_P(ContinuousBackupTest, RecordsTheOrderThatTheReplicasExecute) {
  Rng rng(GetParam());
  bed_.set_loss(10'000);
  for (std::uint32_t round = 0; round < 6; ++round) {
    const std::uint32_t acceptor = round % Testbed::kFirstReplica;
    const bool crashes_too = round == 0 || rng.coin();
    bed_.stop_node(acceptor);
    if (crashes_too) bed_.crash(kBackupHost);
    bed_.run_for(rng.between(100, 400) * kMillisecond);
    bed_.start_node(acceptor);
    if (crashes_too) start_backup();
    bed_.run_for(600 * kMillisecond);
  }
  await_all_writes();
  const auto& executed = bed_.learner(Testbed::kFirstReplica).checks().history_check().history();
  ASSERT_TRUE(bed_.run_until([&] { return log_.history.below() == executed.below(); }, 3 * kSecond))
      << "the backup ends at instance " << raw(log_.last.instance);
  EXPECT_EQ(log_.history.mark().hash, executed.mark().hash);
}

TEST_P(ContinuousBackupTest, OneThatStaysAwayLosesItsPlaceAndDelaysNoWrite) {
  bed_.crash(kBackupHost);
  const auto kept_from = [this] { return bed_.counter(Testbed::kSpare, "log", "trimmed_below"); };
  bed_.run_for(500 * kMillisecond);
  ASSERT_GT(bed_.acceptor(Testbed::kSpare).acceptor().window().trimmed_below(), log_.last.instance);
  EXPECT_LE(kept_from(), raw(log_.last.instance));
  const LoadClient& client = bed_.client(0);
  EXPECT_FALSE(
      bed_.run_until([&] { return client.submitted() > client.answered() + 20; }, 4 * kSecond));
  await_all_writes();
  EXPECT_GT(kept_from(), raw(log_.history.below()));
}

/// The backup's own clock is wrong throughout, and it is down while the values are decided.
TEST(ContinuousBackupTimesTest, OnlyAMajorityOfTheAcceptorsVouchesForATime) {
  RecordedLog log;
  Testbed bed({.clients = 2, .log_blocks = 4'096, .starts_empty = true});
  const SimHostClock right([&bed] { return bed.now(); });
  const auto record_for_a_while = [&] {
    bed.replace_client(1, [&log](const auto& options, const auto& members, auto& links) {
      return std::make_unique<BackupStage>(options, members, links, log);
    });
    bed.run_for(kSecond);
    bed.crash(Testbed::kFirstClient + 1);
  };
  for (const std::uint32_t host : bed.nodes()) bed.start_node(host);
  record_for_a_while();
  for (std::uint32_t restarts = 0; restarts <= 3; ++restarts) {
    bed.run_for(2 * kSecond);
    const consensus::Instance instance = bed.acceptor(0).acceptor().window().chosen_below();
    bed.restart_client(0);
    ASSERT_TRUE(
        bed.run_until([&] { return bed.acceptor(0).acceptor().window().chosen_below() > instance; },
                      3 * kSecond));
    const std::int64_t decided_us = right.calendar_us();
    for (std::uint32_t host = 0; host < restarts; ++host) {
      bed.run_for(kSecond);
      bed.stop_node(host);
      bed.start_node(host);
    }
    bed.run_for(2 * kSecond);
    record_for_a_while();
    ASSERT_TRUE(log.records.contains(instance)) << restarts;
    const recovery::ArchiveRecord& record = log.records[instance];
    constexpr std::int64_t kSlackUs = 100'000;
    EXPECT_GT(record.time_us, decided_us - kSlackUs);
    EXPECT_LT(record.earliest_us, decided_us + kSlackUs);
    EXPECT_EQ(record.time_us < decided_us + kSlackUs, restarts < 3) << restarts;
    EXPECT_EQ(record.earliest_us > decided_us - kSlackUs, restarts < 2) << restarts;
  }
}

}  // namespace
}  // namespace annulus::sim
