// A replica fetches the far newer checkpoint of its only peer, which then falls silent. The replica
// has to continue from its own disk and the acceptors' logs.
#include <gtest/gtest.h>

#include <array>
#include <memory>
#include <optional>
#include <ostream>
#include <random>
#include <string>

#include "services/kv_service/kv_service.h"
#include "tests/sim/cluster/testbed.h"
#include "tests/sim/workloads/scripted_client.h"

namespace annulus::sim {
namespace {

struct LostSourceCase {
  const char* name;
  const char* recovery_mode;
  bool has_own_checkpoint;
  bool asks_for_another_root;

  friend std::ostream& operator<<(std::ostream& out, const LostSourceCase& each) {
    return out << each.name;
  }
};

class LostSourceTest : public testing::TestWithParam<LostSourceCase> {
 protected:
  static constexpr std::uint32_t kReceiver = Testbed::kFirstReplica;
  static constexpr std::uint32_t kSource = Testbed::kLastReplica;
  static constexpr std::uint32_t kWriter = 0;
  static constexpr std::uint32_t kReader = 1;

  void fall_behind() {
    start();
    put("key", "old");
    if (GetParam().has_own_checkpoint) fill(50);
    ASSERT_EQ(count("checkpoint", "held_instance") != 0, GetParam().has_own_checkpoint);
    ASSERT_EQ(read_stale("key"), "old");
    bed_->stop_node(kReceiver);
    fill(500);
    put("key", "new");
    source_hash_ = bed_->state_hash(kSource);
  }
  void SetUp() override {
    ASSERT_NO_FATAL_FAILURE(fall_behind());
    bed_->start_node(kReceiver);
    ASSERT_TRUE(bed_->run_until([&] { return count("state_receiver", "fetched") == 1; }, kSecond));
    bed_->platter(kSource)->quality = {.latency_min = 20 * kMillisecond,
                                       .latency_max = 20 * kMillisecond};
    bed_->run_for(100 * kMillisecond);
    ASSERT_FALSE(bed_->holds_state(kReceiver));
    bed_->crash(kSource);
  }

  std::uint64_t count(const std::string& stage, const std::string& name) {
    return bed_->counter(kReceiver, stage, name);
  }
  std::string read_stale(const std::string& key) {
    return execute(kReader, {.op = statemachine::kv::KvOp::kRead, .key = as_bytes(key)});
  }

  std::optional<Testbed> bed_;
  std::uint64_t source_hash_ = 0;
  std::uint64_t transfer_bytes_per_ms_ = recovery::TransferOptions{}.bytes_per_ms;

 private:
  void start() {
    TestbedOptions options{.clients = 2, .megabits_per_second = 1'000, .log_blocks = 32'768};
    options.recovery.mode = GetParam().recovery_mode;
    options.recovery.store.cut_bytes_least = options.recovery.store.replay_bytes = 256U << 10U;
    options.recovery.transfer.far_behind_bytes = 1U << 20U;
    options.recovery.transfer.bytes_per_ms = transfer_bytes_per_ms_;
    bed_.emplace(options);
    for (const std::uint32_t index : {kWriter, kReader}) {
      bed_->replace_client(index, [&](const auto& client, const auto& ring, auto& transport) {
        auto made = std::make_unique<ScriptedClient>(client, ring, transport);
        made->read_flags = statemachine::kStaleRead;
        clients_[index] = made.get();
        return made;
      });
    }
  }

  std::string execute(std::uint32_t index, const statemachine::kv::KvRequest& request) {
    ScriptedClient& client = *clients_[index];
    client.unsent.push_back(to_draw(request));
    bed_->wake(Testbed::kFirstClient + index);
    EXPECT_TRUE(bed_->run_until([&] { return client.is_idle(); }, 10 * kSecond));
    return client.last_reply;
  }
  void put(const std::string& key, const std::string& value) {
    execute(kWriter,
            {.op = statemachine::kv::KvOp::kPut, .key = as_bytes(key), .value = as_bytes(value)});
  }
  void fill(int keys) {
    std::minstd_rand random(1);  // Clients would compress a regular value.
    std::string value(10'000, '\0');
    for (char& byte : value) byte = static_cast<char>(random());
    for (int i = 0; i < keys; ++i) put(std::to_string(i), value);
    bed_->run_for(20 * kMillisecond);
  }

  std::array<ScriptedClient*, 2> clients_{};
};

INSTANTIATE_TEST_SUITE_P(All, LostSourceTest,
                         testing::Values(LostSourceCase{"own_checkpoint", "ranges", true, false},
                                         LostSourceCase{"logs_only", "ranges", false, false},
                                         LostSourceCase{"while_asking", "ondemand", true, true}),
                         [](const auto& each) { return std::string(each.param.name); });

TEST_P(LostSourceTest, TheReplicaWaitsForItsPeerAndThenRecoversAlone) {
  bed_->run_for(4 * kSecond);
  EXPECT_FALSE(bed_->holds_state(kReceiver));
  EXPECT_EQ(count("state_receiver", "begun") != 0, GetParam().asks_for_another_root);
  bed_->run_for(3 * kSecond);
  ASSERT_TRUE(bed_->holds_state(kReceiver));
  EXPECT_EQ(bed_->fallbacks(kReceiver), 1U);
  EXPECT_EQ(bed_->state_hash(kReceiver), source_hash_);
  EXPECT_EQ(bed_->failure(), "");
}

TEST_P(LostSourceTest, StaleReadsWaitUntilTheLogsAreReplayed) {
  for (std::uint32_t acceptor = 0; acceptor < Testbed::kFirstReplica; ++acceptor) {
    bed_->platter(acceptor)->quality = {.latency_min = 5 * kMillisecond,
                                        .latency_max = 5 * kMillisecond};
  }
  ASSERT_TRUE(bed_->run_until([&] { return bed_->holds_state(kReceiver); }, 10 * kSecond));
  EXPECT_EQ(read_stale("key"), "new");
}

class SlowSourceTest : public LostSourceTest {
 protected:
  void SetUp() override {}
};
INSTANTIATE_TEST_SUITE_P(All, SlowSourceTest,
                         testing::Values(LostSourceCase{"own_checkpoint", "ranges", true, false}),
                         [](const auto& each) { return std::string(each.param.name); });

TEST_P(SlowSourceTest, TransferGoesOnAfterTenSilencesOfTwoSeconds) {
  transfer_bytes_per_ms_ = 500;
  ASSERT_NO_FATAL_FAILURE(fall_behind());
  // The logs would be quicker than the root.
  for (std::uint32_t acceptor = 0; acceptor < Testbed::kFirstReplica; ++acceptor) {
    bed_->cut(acceptor, kReceiver);
  }
  bed_->start_node(kReceiver);
  ASSERT_TRUE(bed_->run_until([&] { return count("state_receiver", "fetched") == 1; }, kSecond));
  bed_->mend_cuts();
  for (int silence = 0; silence < 10; ++silence) {
    bed_->run_for(600 * kMillisecond);
    ASSERT_FALSE(bed_->holds_state(kReceiver));
    bed_->cut(kSource, kReceiver);
    bed_->cut(kReceiver, kSource);
    bed_->run_for(2 * kSecond);
    bed_->mend_cuts();
  }
  ASSERT_TRUE(bed_->run_until([&] { return bed_->holds_state(kReceiver); }, 20 * kSecond));
  EXPECT_EQ(count("state_receiver", "changed_midway"), 10U);
  EXPECT_EQ(count("state_receiver", "fetched"), 1U);
  EXPECT_EQ(bed_->counter(kSource, "state_source", "copies"), 1U);
  EXPECT_EQ(bed_->fallbacks(kReceiver), 0U);
  EXPECT_EQ(bed_->state_hash(kReceiver), bed_->state_hash(kSource));
}

TEST_P(SlowSourceTest, ReplicaThatMissesItsPeerAtTheStartAsksAgainWhileItsBacklogIsLarge) {
  ASSERT_NO_FATAL_FAILURE(fall_behind());
  bed_->network().host(kReceiver).megabits_per_second = 10;
  bed_->cut(kSource, kReceiver);
  bed_->start_node(kReceiver);
  bed_->run_for(kSecond);
  bed_->mend_cuts();
  ASSERT_TRUE(
      bed_->run_until([&] { return count("state_receiver", "installed") == 1; }, 20 * kSecond));
  ASSERT_TRUE(bed_->run_until([&] { return bed_->holds_state(kReceiver); }, 20 * kSecond));
  EXPECT_EQ(bed_->state_hash(kReceiver), source_hash_);
}

}  // namespace
}  // namespace annulus::sim
