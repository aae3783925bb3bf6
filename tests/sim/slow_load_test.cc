// While all replicas load from slow disks, clients keep writing to the classes that are loaded. The
// replicas make cuts during the load, so neither the logs nor their memory run out.
#include <gtest/gtest.h>

#include <array>
#include <optional>
#include <string>
#include <vector>

#include "recovery/disk_budget.h"
#include "services/kv/kv_removals.h"
#include "services/kv_service/kv_service.h"
#include "services/lua/script_usage.h"
#include "services/redis/body.h"
#include "services/redis/notifications/events.h"
#include "services/redis/pubsub/pubsub_protocol.h"
#include "tests/sim/cluster/testbed.h"
#include "tests/sim/defects/defect.h"
#include "tests/sim/workloads/scripted_client.h"

namespace annulus::sim {
namespace {

using statemachine::kv::KvOp;
using statemachine::kv::KvRequest;
namespace redis = statemachine::kv::redis;

class SlowLoadTest : public testing::Test {
 protected:
  static constexpr std::uint32_t kLogBlocks = 2'048;
  static constexpr std::uint64_t kLogBytes = std::uint64_t{kLogBlocks} * 4'096;
  static constexpr std::uint32_t kClasses = statemachine::kv::kKeyClasses;
  static constexpr std::uint32_t kBusyClasses = 4;
  static constexpr std::uint32_t kValueBytes = 16'000;
  static constexpr std::uint32_t kWriter = 0;
  static constexpr std::uint32_t kOther = 1;

  ~SlowLoadTest() override { planted_defect = Defect::kNone; }

  /// Leaves a checkpoint of all classes, and after it an append to each, which only the logs have.
  void start(std::uint64_t waiting_bytes, recovery::DiskBudget* budget = nullptr) {
    TestbedOptions options{.clients = 2, .log_blocks = kLogBlocks};
    options.level = level_;
    options.recovery.mode = mode_;
    options.recovery.store.cut_bytes_least = options.recovery.store.replay_bytes = 1U << 20U;
    options.recovery.store.tell = [](const std::string& text) { ADD_FAILURE() << text; };
    options.recovery.store.budget = budget;
    options.recovery.transfer.waiting_bytes = waiting_bytes;
    bed_.emplace(options);
    for (const std::uint32_t index : {kWriter, kOther}) {
      bed_->replace_client(index, [&](const auto& client, const auto& ring, auto& transport) {
        auto made = std::make_unique<ScriptedClient>(client, ring, transport);
        clients_[index] = made.get();
        return made;
      });
    }
    for (std::uint32_t i = 0; i < kClasses; ++i) execute({put_command(key_of_class(i), "stored")});
    write_to_busy_classes(kLogBytes / 8);
    bed_->run_for(2 * kSecond);
    execute({tick(1'000)});
    for (std::uint32_t i = 0; i < kClasses; ++i) execute({append(i, ", logged")});
  }

  static Draw tick(std::int64_t time) {
    return to_draw(KvRequest{.op = KvOp::kTime, .first = time});
  }
  static Draw redis_command(const std::vector<std::string_view>& words,
                            const redis::BodyHead& head = {}) {
    Draw draw{kKvService, false, std::string(redis::body_bytes(words), '\0')};
    redis::encode(head, words, std::as_writable_bytes(std::span{draw.body}));
    return draw;
  }
  static Draw append(std::uint32_t key_class, const std::string& text, std::uint64_t number = 0) {
    const std::string key = key_of_class(key_class, number);
    return to_draw(KvRequest{.op = KvOp::kAppend, .key = as_bytes(key), .value = as_bytes(text)});
  }
  void send(std::uint32_t client, const std::vector<Draw>& commands) {
    clients_[client]->unsent.assign(commands.begin(), commands.end());
    bed_->wake(Testbed::kFirstClient + client);
  }
  std::string execute(const std::vector<Draw>& commands) {
    send(kWriter, commands);
    EXPECT_TRUE(bed_->run_until([&] { return clients_[kWriter]->is_idle(); }, 60 * kSecond));
    return clients_[kWriter]->last_reply;
  }
  std::string read(const std::string& key) {
    return execute({to_draw(KvRequest{.op = KvOp::kRead, .key = as_bytes(key)})});
  }
  void write_to_busy_classes(std::uint64_t bytes) {
    for (std::uint64_t written = 0; written < bytes && !HasFailure(); written += kValueBytes) {
      ++writes_;
      last_key_ = key_of_class(first_busy_class_ + writes_ % kBusyClasses, 1 + writes_ % 64);
      last_value_ = std::to_string(writes_) + std::string(kValueBytes, 'v');
      execute({put_command(last_key_, last_value_)});
    }
  }

  void restart(std::uint32_t replica, Nanos latency) {
    bed_->stop_node(replica);
    bed_->platter(replica)->quality = {.latency_min = latency, .latency_max = latency};
    bed_->start_node(replica);
  }
  void restart_all_slowly() {
    for (const std::uint32_t replica : bed_->replicas()) restart(replica, 100 * kMillisecond);
  }
  void expect_cuts_during_load() {
    for (const std::uint32_t replica : bed_->replicas()) {
      EXPECT_GT(bed_->counter(replica, "loader", "classes_missing"), 10U);
      EXPECT_GT(bed_->counter(replica, "worker", "stored_while_waiting"), kClasses / 2);
    }
  }
  /// The replicas must have come to the same state by themselves, and have every write once.
  void expect_complete_state() {
    for (const std::uint32_t replica : bed_->replicas()) bed_->platter(replica)->quality = {};
    for (const std::uint32_t replica : bed_->replicas()) {
      EXPECT_TRUE(bed_->run_until([&] { return bed_->holds_state(replica); }, 60 * kSecond));
      EXPECT_EQ(bed_->counter(replica, "loader", "units_retried"), 0U);
    }
    for (std::uint32_t i = 0; i < kClasses; ++i) EXPECT_EQ(read(key_of_class(i)), "stored, logged");
    EXPECT_EQ(read(last_key_), last_value_);
    bed_->run_for(10 * kMillisecond);
    EXPECT_EQ(bed_->state_hash(Testbed::kFirstReplica), bed_->state_hash(Testbed::kLastReplica));
    EXPECT_EQ(bed_->failure(), "");
  }
  std::uint32_t classes_without_hash() {
    std::uint32_t count = 0;
    const recovery::Catalog root = bed_->stored_root(Testbed::kFirstReplica);
    for (std::uint32_t unit = 1; unit < root.units.size(); ++unit) {
      count += root.units[unit].is_stored && !root.units[unit].summary() ? 1 : 0;
    }
    return count;
  }
  std::uint64_t stored_weight() {
    std::uint64_t weight = 0;
    for (const auto& unit : bed_->stored_root(Testbed::kFirstReplica).to_load(false).units) {
      weight += unit.summary ? 0 : unit.weight();
    }
    return weight;
  }

  /// Lets no background transfer begin for so long.
  void use_up_budget(Nanos duration) {
    budget_.spend(recovery::DiskBudget::kBytesPerMsMax * (duration / kMillisecond), bed_->now());
  }

  std::string mode_ = recovery::RecoveryOptions{}.mode;
  std::uint16_t level_ = TestbedOptions{}.level;
  recovery::DiskBudget budget_;
  std::optional<Testbed> bed_;
  std::array<ScriptedClient*, 2> clients_{};
  std::uint32_t first_busy_class_ = 0;
  std::uint64_t writes_ = 0;
  std::string last_key_;
  std::string last_value_;
};

TEST_F(SlowLoadTest, ClientsWriteTwiceTheLog) {
  start(128U << 20U);
  restart_all_slowly();
  write_to_busy_classes(2 * kLogBytes);
  expect_cuts_during_load();
  EXPECT_NE(classes_without_hash(), 0U);
  EXPECT_NE(stored_weight(), 0U);
  expect_complete_state();
  write_to_busy_classes(kLogBytes / 2);
  EXPECT_EQ(classes_without_hash(), 0U);
}

TEST_F(SlowLoadTest, ClientsWriteManyTimesTheRoomForWaitingCommands) {
  start(1U << 20U);
  restart_all_slowly();
  write_to_busy_classes(kLogBytes / 2);
  expect_cuts_during_load();
  expect_complete_state();
}

TEST_F(SlowLoadTest, ACheckpointFromDuringTheLoadHasTheWritesThatWaited) {
  start(128U << 20U);
  restart_all_slowly();
  write_to_busy_classes(kLogBytes);
  expect_cuts_during_load();
  for (const std::uint32_t replica : bed_->replicas()) restart(replica, kMillisecond);
  expect_complete_state();
  write_to_busy_classes(kLogBytes / 2);
  EXPECT_EQ(classes_without_hash(), 0U);
}

TEST_F(SlowLoadTest, FindsACutThatLeavesOutTheWritesThatWait) {
  if (!kHasPlantedDefects) GTEST_SKIP() << "a build with sanitizers has no planted defects";
  start(128U << 20U);
  planted_defect = Defect::kWaitingWriteNotInTail;
  restart_all_slowly();
  write_to_busy_classes(kLogBytes);
  for (const std::uint32_t replica : bed_->replicas()) restart(replica, kMillisecond);
  std::uint32_t lost_appends = 0;
  for (std::uint32_t i = 0; i < kClasses; ++i) {
    lost_appends += read(key_of_class(i)) == "stored" ? 1 : 0;
  }
  EXPECT_GT(lost_appends, kClasses / 2);
}

TEST_F(SlowLoadTest, AReadOfTheWholeStateHoldsUpNobody) {
  const Draw keys = to_draw(KvRequest{.op = KvOp::kScan, .last = statemachine::kv::kAllKeys});
  Draw script = redis_command({"eval_ro", "return #redis.call('keys', '*')", "0"});
  script.read_only = true;
  Draw transaction = empty_group();
  append_part(transaction, script);
  append_part(transaction, keys);
  level_ = consensus::kNewestLevel;
  start(128U << 20U);
  for (const Draw& whole : {keys, script, transaction, to_draw(KvRequest{.op = KvOp::kCount})}) {
    const std::string expected = execute({whole});
    restart_all_slowly();
    EXPECT_EQ(read(key_of_class(7)), "stored, logged");
    send(kOther, {whole});
    bed_->run_for(500 * kMillisecond);
    execute({append(7, "")});
    EXPECT_EQ(read(key_of_class(7)), "stored, logged");
    EXPECT_FALSE(clients_[kOther]->is_idle());
    EXPECT_GT(bed_->counter(Testbed::kFirstReplica, "loader", "classes_missing"), 10U);
    expect_complete_state();
    ASSERT_TRUE(bed_->run_until([&] { return clients_[kOther]->is_idle(); }, 60 * kSecond));
    EXPECT_TRUE(clients_[kOther]->last_reply == expected);
  }
}

TEST_F(SlowLoadTest, AReportIsAnsweredAtOnceWithoutItsFigures) {
  static constexpr statemachine::kv::KvScope kEveryDatabase{statemachine::kv::KvScope::kEvery};
  Draw usage = redis_command({redis::lua::kScriptUsageCommand});
  usage.read_only = true;
  Draw info = empty_group();
  append_part(info, to_draw(KvRequest{.op = KvOp::kCount,
                                      .expected = std::as_bytes(std::span{&kEveryDatabase, 1})}));
  append_part(info, to_draw(KvRequest{.op = KvOp::kStatus}));
  append_part(info, usage);
  constexpr std::size_t kBytesWithoutFigures = 3 * sizeof(statemachine::ReplyEntry);
  start(128U << 20U);
  restart_all_slowly();
  EXPECT_EQ(execute({info}).size(), kBytesWithoutFigures);
  clients_[kWriter]->expected_status = CommandStatus::kRefused;
  execute({to_draw(KvRequest{.op = KvOp::kStatus, .flags = statemachine::kv::kRemovalsFlag})});
  clients_[kWriter]->expected_status = CommandStatus::kOk;
  EXPECT_GT(bed_->counter(Testbed::kFirstReplica, "loader", "classes_missing"), kClasses / 2);
  expect_complete_state();
  EXPECT_GT(execute({info}).size(), kBytesWithoutFigures);
}

// A replica that stays silent counts as busy with the query for half a second, and then for longer.
TEST_F(SlowLoadTest, AClientKeepsAskingReplicasThatTakeNoCommandsYet) {
  mode_ = "classic";
  start(128U << 20U);
  restart_all_slowly();
  bed_->run_for(kSecond);
  send(kOther, {put_command("k", "v")});
  bed_->run_for(450 * kMillisecond);
  ASSERT_FALSE(clients_[kOther]->is_idle());
  for (const std::uint32_t replica : bed_->replicas()) {
    EXPECT_GT(bed_->counter(replica, "node", "drop_query_without_state"), 1U);
  }
}

TEST_F(SlowLoadTest, ATickThatWaitsLosesOnlyItsAnswer) {
  start(128U << 20U);
  restart_all_slowly();
  clients_[kOther]->expected_status = CommandStatus::kReplyDropped;
  send(kOther, {tick(5'000)});
  write_to_busy_classes(kLogBytes);
  EXPECT_TRUE(clients_[kOther]->is_idle());
  expect_cuts_during_load();
  restart(Testbed::kFirstReplica, kMillisecond);
  expect_complete_state();
}

TEST_F(SlowLoadTest, ReplicasAgreeIfOnlyOneHasDroppedTheAnswerOfATick) {
  start(256U << 10U);
  restart(Testbed::kLastReplica, 100 * kMillisecond);
  send(kOther, {tick(5'000)});
  write_to_busy_classes(kLogBytes / 8);
  bed_->run_for(kSecond);
  EXPECT_NE(bed_->counter(Testbed::kLastReplica, "worker", "stored_while_waiting"), 0U);
  expect_complete_state();
}

TEST_F(SlowLoadTest, ACutHasTheClassesOfAWaitingRenameLoadedFirst) {
  start(128U << 20U);
  const std::string source = key_of_class(kClasses - 1, 1);
  const std::string target = key_of_class(kClasses - 2, 1);
  execute({put_command(source, "moved"), to_draw(KvOp::kMove, {source, target})});
  restart_all_slowly();
  write_to_busy_classes(kLogBytes);
  expect_cuts_during_load();
  for (const std::uint32_t replica : bed_->replicas()) restart(replica, kMillisecond);
  expect_complete_state();
  EXPECT_EQ(read(target), "moved");
}

TEST_F(SlowLoadTest, ACutHasTheClassesOfWaitingTransactionsLoadedFirst) {
  start(128U << 20U);
  Draw on_two_classes = empty_group();
  append_part(on_two_classes, append(kClasses - 1, "a", 1));
  append_part(on_two_classes, append(kClasses - 2, "b", 1));
  Draw on_one_class = empty_group();
  append_part(on_one_class, append(kClasses - 3, "c", 1));
  append_part(on_one_class, append(kClasses - 3, "d", 2));
  execute({on_two_classes});
  execute({on_one_class});
  restart_all_slowly();
  write_to_busy_classes(kLogBytes);
  expect_cuts_during_load();
  for (const std::uint32_t replica : bed_->replicas()) restart(replica, kMillisecond);
  expect_complete_state();
  EXPECT_EQ(read(key_of_class(kClasses - 1, 1)), "a");
  EXPECT_EQ(read(key_of_class(kClasses - 2, 1)), "b");
  EXPECT_EQ(read(key_of_class(kClasses - 3, 1)), "c");
  EXPECT_EQ(read(key_of_class(kClasses - 3, 2)), "d");
}

TEST_F(SlowLoadTest, ACutWaitsForAWriteWhoseEventHasASubscriber) {
  first_busy_class_ = 1;  // Writes to the class of the hub would have the event's class loaded too.
  start(128U << 20U);
  const redis::HubRequest member{0, redis::HubAction::kJoin, 100'000, 1, 0};
  const redis::HubSubscription pattern{redis::ChannelKind::kPattern, 1};
  const std::string subscription = std::string(wire_text(pattern)) + "*";
  execute({redis_command({redis::kHubUpdateCommand, wire_text(member), subscription})});
  redis::BodyHead head;
  set_events(head, redis::kKeyspaceChannels | redis::kSetEvents | redis::kAsOutputs);
  execute({redis_command({"sadd", key_of_class(kClasses - 1, 1), "member"}, head)});
  restart_all_slowly();
  write_to_busy_classes(kLogBytes);
  expect_cuts_during_load();
  for (const std::uint32_t replica : bed_->replicas()) restart(replica, kMillisecond);
  expect_complete_state();
  const std::string messages =
      execute({redis_command({redis::kHubReadCommand, wire_text(member)})});
  EXPECT_NE(messages.find("sadd"), std::string::npos) << messages;
  EXPECT_EQ(messages.find("sadd"), messages.rfind("sadd"));
}

TEST_F(SlowLoadTest, TheDiskBudgetHoldsBackTheBackgroundButNoRequestedClass) {
  start(128U << 20U, &budget_);
  use_up_budget(3 * kSecond);
  const Nanos ready_at = budget_.ready_at();
  for (const std::uint32_t replica : bed_->replicas()) restart(replica, 100 * kMicrosecond);
  bed_->run_for(kSecond);
  EXPECT_EQ(read(key_of_class(kClasses - 1)), "stored, logged");
  EXPECT_LT(bed_->now(), ready_at);
  for (const std::uint32_t replica : bed_->replicas()) {
    EXPECT_GT(bed_->counter(replica, "loader", "classes_missing"), kClasses - 10);
  }
  EXPECT_EQ(budget_.ready_at(), ready_at);
  expect_complete_state();
  EXPECT_GT(budget_.ready_at(), ready_at);
}

TEST_F(SlowLoadTest, TheDiskBudgetHoldsBackTheWritesOfAFetchedState) {
  constexpr std::uint32_t kReplica = Testbed::kLastReplica;
  start(128U << 20U, &budget_);
  write_to_busy_classes(kLogBytes);  // The logs then no longer have the beginning of the order.
  use_up_budget(3 * kSecond);
  const Nanos ready_at = budget_.ready_at();
  bed_->stop_node(kReplica);
  bed_->platter(kReplica) = nullptr;
  bed_->start_node(kReplica);
  const auto has_checkpoint = [&] {
    return bed_->counter(kReplica, "checkpoint", "held_instance") != 0;
  };
  bed_->run_for(2 * kSecond);
  EXPECT_EQ(bed_->counter(kReplica, "state_receiver", "installed"), 1U);
  EXPECT_FALSE(has_checkpoint());
  EXPECT_TRUE(bed_->run_until(has_checkpoint, 2 * kSecond));
  EXPECT_GT(budget_.ready_at(), ready_at);
  expect_complete_state();
}

}  // namespace
}  // namespace annulus::sim
