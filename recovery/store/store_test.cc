// What a store has committed is what a restart finds, whatever happens to the disk in between.
#include "recovery/store/store.h"

#include <gtest/gtest.h>

#include <cerrno>
#include <map>
#include <random>

#include "recovery/store/final_images.h"
#include "recovery/store/scrubber.h"
#include "recovery/store/shrinker.h"
#include "tests/support/store_fixture.h"

namespace annulus::recovery {
namespace {

class StoreTest : public StoreFixture {
 protected:
  void write_roots(int count) {
    for (int i = 0; i < count; ++i) {
      write_to_all_services();
      ASSERT_TRUE(replica_->write_root(instance_)) << store_messages();
    }
  }
  /// A copy of the platter on which the writes under way are whole, torn or absent.
  std::shared_ptr<support::Platter> after_power_loss(std::mt19937_64& random) const {
    auto copy = std::make_shared<support::Platter>(*platter_);
    support::MemoryDisk disk(copy);
    disk.hold = true;
    for (support::MemoryDisk::Write each : replica_->disk->writes()) {
      disk.start({.write = true,
                  .offset = each.offset,
                  .data = each.data.data(),
                  .bytes = static_cast<std::uint32_t>(each.data.size())});
    }
    disk.lose_power(random);
    return copy;
  }
};
INSTANTIATE_TEST_SUITE_P(All, StoreTest,
                         testing::Values(StoreSetup{}, StoreSetup{3}, StoreSetup{3, "graph"}),
                         testing::PrintToStringParamName());

TEST_P(StoreTest, RestartGivesTheSameStateFromImagesAndTails) {
  for (int round = 0; round < 3; ++round) {
    write_roots(6);
    EXPECT_GT(replica_->store->catalog().piece_bytes, 0u);
    expect_same_state_after_restart();
  }
  EXPECT_NE(replica_->store->catalog().units[unit_of_key("key7")].record.image_cut, 0u);
  EXPECT_EQ(store_messages(), "");
}

TEST_P(StoreTest, ServiceOfAnySizeGetsFinalImages) {
  ASSERT_TRUE(replica_->write_root(instance_));
  decide({put("edited", std::string(1'000, 'v'))});
  const StoreOptions options{.replay_bytes = 500, .own_services = {statemachine::kKv}};
  FinalImages images(*replica_->store, replica_->storage().units, options, replica_->counters,
                     consensus::Instance{instance_});
  bool has_progressed = false;
  for (int turns = 0; !images.poll(0); ++turns) {
    ASSERT_LT(turns, 10'000);
    replica_->store_step(instance_);
    has_progressed |= images.take_progress();
  }
  EXPECT_TRUE(has_progressed);
  EXPECT_FALSE(images.take_progress());
  expect_same_state_after_restart();
  EXPECT_TRUE(replica_->store->catalog().units[unit_of_key("edited")].pieces.empty());
}

TEST_P(StoreTest, WrongHashOfAnOwnServiceSuggestsANewVersion) {
  ASSERT_TRUE(replica_->write_root(instance_));
  decide({put("edited", "1")});
  ASSERT_TRUE(
      replica_->deliveries.push({consensus::DeliveryKind::kCut, consensus::Instance{instance_}}));
  std::unique_ptr<statemachine::Cut> cut;
  while (!replica_->storage().sealed_cuts.pop(cut)) replica_->turn();
  cut->pieces[unit_of_key("edited")].summary->hash = {};
  replica_->store->take(std::move(cut), 0);
  ASSERT_TRUE(replica_->write_root(instance_));
  restart();
  replica_->options.own_services = {statemachine::kKv};
  EXPECT_FALSE(replica_->load());
  EXPECT_NE(store_messages().find("service 'kv' has changed"), std::string::npos)
      << store_messages();
}

TEST_P(StoreTest, RepeatedWriteGetsItsFirstAnswerAfterARestart) {
  const TestCommand increment =
      write(statemachine::kv_body(statemachine::kv::KvOp::kIncrement, "count", "", 5));
  const statemachine::Answer first = replica_->answer(decide({increment}));
  ASSERT_EQ(first.status, statemachine::CommandStatus::kOk);
  for (const bool is_in_image : {false, true}) {
    if (is_in_image) replica_->store->mark_missing(unit_of_key("count"));
    ASSERT_TRUE(replica_->write_root(instance_));
    EXPECT_EQ(replica_->store->catalog().units[unit_of_key("count")].pieces.empty(), is_in_image);
    expect_same_state_after_restart();
    EXPECT_EQ(replica_->answer(decide({increment})), first);
    expect_same_state();
  }
}

TEST_P(StoreTest, FileStaysBoundedWhileTheSameKeysAreWritten) {
  write_roots(100);
  EXPECT_LT(replica_->store->catalog().piece_bytes, 400'000u) << "of 2 MB that were recorded";
  expect_same_state_after_restart();
}

TEST_P(StoreTest, PowerLossAtAnyWriteKeepsTheLastRootOrTheNextOne) {
  write_roots(4);
  std::map<std::uint64_t, std::uint64_t> hashes{{instance_, reference_.hashes().recomputed}};
  std::mt19937_64 random(GetParam().workers);
  support::MemoryDisk& disk = *replica_->disk;
  disk.hold = true;
  int losses = 0;
  for (int round = 0; round < 3; ++round) {
    write_to_all_services();
    hashes[instance_] = reference_.hashes().recomputed;
    replica_->store->demand_root(consensus::Instance{instance_});
    for (int turn = 0; raw(replica_->store->held()) != instance_; ++turn) {
      ASSERT_LT(turn, 10'000);
      replica_->store_step(instance_);
      if (disk.writes().empty() || turn % 4 != 0) continue;
      const auto survivor = start_on(after_power_loss(random));
      ASSERT_GE(survivor->store->held(), replica_->store->held()) << store_messages();
      ASSERT_TRUE(survivor->load()) << store_messages();
      ASSERT_EQ(survivor->hashes().recomputed, hashes.at(raw(survivor->store->held())));
      ++losses;
      disk.complete(random() % disk.writes().size());
    }
  }
  EXPECT_GE(losses, 9);
}

TEST_P(StoreTest, FailedWriteKeepsTheLastRootAndIsTriedAgain) {
  write_roots(2);
  const std::uint64_t held = instance_;
  const std::uint64_t hash = reference_.hashes().recomputed;
  write_to_all_services();
  support::MemoryDisk& disk = *replica_->disk;
  disk.hold = true;
  EXPECT_FALSE(replica_->write_root(instance_));
  while (!disk.writes().empty()) disk.complete(0, -ENOSPC);
  disk.hold = false;
  EXPECT_FALSE(replica_->write_root(instance_));
  EXPECT_EQ(replica_->counters.checkpoint[CheckpointCounter::kFailed].get(), 1u);
  EXPECT_NE(store_messages().find("free some space"), std::string::npos) << store_messages();

  const auto survivor = start_on(std::make_shared<support::Platter>(*platter_));
  EXPECT_EQ(raw(survivor->store->held()), held);
  ASSERT_TRUE(survivor->load());
  EXPECT_EQ(survivor->hashes().recomputed, hash);

  replica_->cut(instance_);  // ends the recording
  write_to_all_services();
  replica_->now += replica_->options.retry_after;
  ASSERT_TRUE(replica_->write_root(instance_));
  expect_same_state_after_restart();
}

TEST_P(StoreTest, DamagedHeadLeavesThePreviousRoot) {
  write_roots(5);
  const std::uint64_t hash = reference_.hashes().recomputed;
  write_roots(1);
  platter_->block(kHeadAt[replica_->store->head().prefix.copy])[100] ^= std::byte{1};
  restart();
  EXPECT_EQ(raw(replica_->store->held()), instance_ - 1);
  ASSERT_TRUE(replica_->load());
  EXPECT_EQ(replica_->hashes().recomputed, hash);
  EXPECT_NE(store_messages().find("torn or damaged"), std::string::npos);
}

TEST_P(StoreTest, ScrubberRewritesADamagedClassFromMemory) {
  write_roots(1);
  const Extent piece = replica_->store->catalog().units[unit_of_key("key7")].pieces.at(0);
  platter_->bytes[piece.end() - 1] ^= std::byte{1};
  Scrubber scrubber(*replica_->store, replica_->storage().units, replica_->options,
                    replica_->counters);
  scrubber.poll(0);
  replica_->now = replica_->options.scrub_every;
  for (int turn = 0; turn < 1'000; ++turn) {
    scrubber.poll(replica_->now += kMillisecond);
    replica_->store_step(instance_);
  }
  EXPECT_EQ(replica_->counters.file[StoreCounter::kDamageFound].get(), 1u);
  EXPECT_NE(store_messages().find(kBitsFlipped), std::string::npos);
  expect_same_state_after_restart();
}

/// The state has had 12 MB, of which one key is left.
class ShrinkerTest : public StoreTest {
 protected:
  static constexpr std::uint64_t kSpareBytes = 3U << 20U;

  ShrinkerTest() {
    for (int i = 0; i < 12; ++i) {
      for (int part = 0; part < 25; ++part) {
        decide({put("{0}" + std::to_string(25 * i + part), std::string(40'000, 'v'))});
      }
      EXPECT_TRUE(replica_->write_root(instance_));
    }
    begin_shrinker();
    decide({write(statemachine::kv_body(statemachine::kv::KvOp::kClear, "")), put("left", "1")});
    EXPECT_TRUE(replica_->write_root(instance_));
    EXPECT_GT(platter_->length, 12'000'000u);
  }
  void begin_shrinker() {
    replica_->options.spare_file_bytes = kSpareBytes;
    shrinker_.emplace(*replica_->store, replica_->storage(), replica_->options);
  }
  /// Lets half a second pass, while a peer reads the roots from `read_revision` on.
  void idle(std::optional<std::uint64_t> read_revision = {}) {
    Store& store = *replica_->store;
    for (int turn = 0; turn < 50; ++turn) {
      store.keep_from(read_revision, 0);
      shrinker_->poll(replica_->now += 10 * kMillisecond);
      store.poll(replica_->now, consensus::OrderMark{});
      if (store.needs_cut(consensus::Instance{instance_})) replica_->cut(instance_);
    }
  }

  std::optional<Shrinker> shrinker_;
};
INSTANTIATE_TEST_SUITE_P(
    All, ShrinkerTest,
    testing::Values(StoreSetup{.has_default_sizes = true},
                    StoreSetup{.workers = 3, .mode = kRecoveryModes[1], .has_default_sizes = true}),
    testing::PrintToStringParamName());

TEST_P(ShrinkerTest, IdleReplicaShortensItsFileAndKeepsBothRootsMeanwhile) {
  for (int step = 0; platter_->length > 2 * kSpareBytes; ++step) {
    ASSERT_LT(step, 30) << platter_->length;
    idle();
    const auto copy = std::make_shared<support::Platter>(*platter_);
    if (step % 2 == 1) copy->block(kHeadAt[replica_->store->head().prefix.copy])[9] ^= std::byte{1};
    const auto survivor = start_on(copy);
    ASSERT_TRUE(survivor->load()) << store_messages();
    ASSERT_EQ(survivor->hashes().recomputed, reference_.hashes().recomputed);
  }
  for (int step = 0; step < 10; ++step) idle();
  const std::uint64_t revision = replica_->store->head().prefix.revision;
  for (int step = 0; step < 10; ++step) idle();
  EXPECT_EQ(replica_->store->head().prefix.revision, revision) << "It does not come to rest.";
  expect_same_state_after_restart();
}

TEST_P(ShrinkerTest, RootThatAPeerReadsStaysAndARestartResumes) {
  idle();
  const std::uint64_t revision = replica_->store->head().prefix.revision;
  const std::vector<Extent> extents = replica_->store->catalog().all_extents();
  ASSERT_FALSE(extents.empty());
  for (int step = 0; step < 20; ++step) {
    replica_->store->demand_root();
    idle(revision);
  }
  for (const Extent& extent : extents) {
    ASSERT_TRUE(read_now(*replica_->disk, extent).content(extent).ok());
  }
  expect_same_state_after_restart();
  begin_shrinker();
  for (int step = 0; step < 30; ++step) idle();
  EXPECT_LE(platter_->length, 2 * kSpareBytes);
  expect_same_state_after_restart();
}

/// The files are small, so that the state can grow and vanish many times.
class ShrinkerCrashTest : public StoreTest {
 protected:
  static constexpr std::uint64_t kSpareBytes = 128U << 10U;

  ShrinkerCrashTest() { begin_shrinker(); }
  void begin_shrinker() {
    replica_->options.spare_file_bytes = kSpareBytes;
    replica_->options.retry_after = 200 * kMillisecond;
    replica_->disk->hold = true;
    shrinker_.emplace(*replica_->store, replica_->storage(), replica_->options);
  }
  void execute(const std::vector<TestCommand>& commands) {
    decide(commands);
    hashes_[instance_] = reference_.hashes().recomputed;
  }
  /// Gives the store and the shrinker a turn, and completes some writes in a random order.
  void take_turn(bool writes_may_fail) {
    support::MemoryDisk& disk = *replica_->disk;
    const std::uint64_t length = platter_->length;
    shrinker_->poll(replica_->now += 50 * kMillisecond);
    const bool is_truncated = platter_->length < length;
    truncations_ += is_truncated ? 1 : 0;
    if (is_truncated) lose_power();
    replica_->store_step(instance_);
    if (!disk.writes().empty() && random_() % 24 == 0) lose_power();
    while (!disk.writes().empty() && random_() % 4 != 0) {
      const bool fails = writes_may_fail && random_() % 60 == 0;
      disk.complete(random_() % disk.writes().size(), fails ? -ENOSPC : 0);
    }
  }
  /// Checks what a replica would find after a power loss at this moment.
  void lose_power() {
    const auto survivor = start_on(after_power_loss(random_));
    ASSERT_GE(survivor->store->held(), replica_->store->held()) << store_messages();
    if (!survivor->store->has_root()) return;
    ASSERT_TRUE(survivor->load()) << store_messages();
    ASSERT_EQ(survivor->hashes().recomputed, hashes_.at(raw(survivor->store->held())));
  }

  std::optional<Shrinker> shrinker_;
  std::mt19937_64 random_{GetParam().workers};
  std::map<std::uint64_t, std::uint64_t> hashes_;  // of the state, by instance
  int truncations_ = 0;
};
INSTANTIATE_TEST_SUITE_P(All, ShrinkerCrashTest,
                         testing::Values(StoreSetup{},
                                         StoreSetup{.workers = 3, .mode = kRecoveryModes[1]}),
                         testing::PrintToStringParamName());

TEST_P(ShrinkerCrashTest, PowerLossesAndFailedWritesLoseNothingWhileTheFileShrinks) {
  for (int round = 0; round < 4; ++round) {
    SCOPED_TRACE("round " + std::to_string(round));
    const bool writes_may_fail = round % 2 == 1;
    for (int i = 0; i < 50; ++i) {
      execute({put("{0}" + std::to_string(i), std::string(40'000, 'v'))});
      if (i % 10 == 9) replica_->store->demand_root(consensus::Instance{instance_});
      take_turn(false);
    }
    while (raw(replica_->store->held()) != instance_) take_turn(false);
    ASSERT_GT(platter_->length, 2'000'000u);
    execute({write(statemachine::kv_body(statemachine::kv::KvOp::kClear, ""))});
    for (int turn = 0; platter_->length > 1'000'000 && !HasFailure(); ++turn) {
      ASSERT_LT(turn, 5'000) << "The file still has " << platter_->length << " bytes.";
      if (turn < 200 && random_() % 16 == 0) execute({put("{0}", std::to_string(turn))});
      if (turn % 50 == 0) replica_->store->demand_root(consensus::Instance{instance_});
      take_turn(writes_may_fail && turn < 200);
    }
    ASSERT_FALSE(HasFailure());
  }
  EXPECT_GE(truncations_, 4);
}

/// As every state machine, it has segments only while it is being saved.
class LargeMachine final : public statemachine::StateMachine {
 public:
  Reply execute(std::string_view /*command*/) override { return std::string(); }
  void save(statemachine::StateWriter& out) const override { out.put(state_); }
  void load(statemachine::StateReader& in) override { in.get(state_); }

 private:
  std::string state_ = std::string(2U << 20U, 's');
};

TEST(Shrinker, AnIdleStateMachineIsNotSavedAgain) {
  const auto platter = std::make_shared<support::Platter>(4'096);
  StoredReplica replica(platter, {}, kRecoveryModes[0], {.spare_file_bytes = 256U << 10U},
                        statemachine::make_service(
                            "journal", statemachine::kJournal,
                            [] { return std::make_unique<LargeMachine>(); }, 4U << 20U));
  Store& store = *replica.store;
  std::uint32_t unit = 0;
  while (service_of(replica.storage().units.name(unit)) != statemachine::kJournal) ++unit;
  // Both roots keep their images, so the third image lies behind two others.
  for (int image = 0; image < 3; ++image) {
    store.mark_missing(unit);
    ASSERT_TRUE(replica.write_root(0));
  }
  ASSERT_GT(platter->length, 6U << 20U);
  const std::uint64_t image_cut = store.catalog().units[unit].record.image_cut;
  Shrinker shrinker(store, replica.storage(), replica.options);
  for (int turn = 0; turn < 500; ++turn) {
    shrinker.poll(replica.now += 10 * kMillisecond);
    replica.store_step(0);
  }
  EXPECT_EQ(store.catalog().units[unit].record.image_cut, image_cut);
}

class CutAllowanceTest : public StoreFixture {
 public:
  static constexpr std::uint64_t kAllowanceBytes = 128U << 10U;

 protected:
  CutAllowanceTest() { decide({put("long", std::string(40'000, 'v'))}); }

  TestCommand copy_to(const std::string& key) {
    return write(statemachine::kv_items(statemachine::kv::KvOp::kCopy, {"long", key}));
  }
  /// Gives the batch to the replica without letting it run, and notes the state that it leads to.
  void deliver(const std::vector<TestCommand>& commands) {
    ++instance_;
    const statemachine::Bytes batch = statemachine::plain_batch(commands, instance_);
    replica_->push(batch, statemachine::value_id(instance_), instance_);
    reference_.push(batch, statemachine::value_id(instance_), instance_);
    reference_.poll();
    hashes_[instance_] = reference_.hashes().recomputed;
  }
  /// The classes that exceed the allowance differ from batch to batch.
  void deliver_copies_and_puts() {
    std::vector<TestCommand> commands;
    for (std::uint64_t i = 0; i < 30; ++i) {
      commands.push_back(copy_to("copy" + std::to_string((instance_ + i % 3) % 11)));
      commands.push_back(put("key" + std::to_string(i % 5), std::string(500, 'v')));
      commands.push_back(put("copy" + std::to_string(i % 11), "short"));
    }
    deliver(commands);
  }

  std::map<std::uint64_t, std::uint64_t> hashes_;  // by instance
};
INSTANTIATE_TEST_SUITE_P(
    All, CutAllowanceTest,
    testing::Values(StoreSetup{1, "ranges", kRecoveryModes[0], CutAllowanceTest::kAllowanceBytes},
                    StoreSetup{3, "ranges", kRecoveryModes[0], CutAllowanceTest::kAllowanceBytes},
                    StoreSetup{3, "graph", kRecoveryModes[0], CutAllowanceTest::kAllowanceBytes},
                    StoreSetup{3, "bitmap", kRecoveryModes[0], CutAllowanceTest::kAllowanceBytes}),
    testing::PrintToStringParamName());

TEST_P(CutAllowanceTest, CopiesBeyondTheAllowanceGiveAnImageInsteadOfATail) {
  std::vector<TestCommand> commands;
  while (commands.size() < 80) commands.push_back(copy_to("copy"));
  commands.push_back(put("short", "value"));
  commands.push_back(write(statemachine::kv_items(statemachine::kv::KvOp::kMove, {"short", "b"})));
  ASSERT_EQ(replica_->answer(decide(commands), 79).status, statemachine::CommandStatus::kOk);
  EXPECT_LT(replica_->storage().recorded_bytes, 2 * kAllowanceBytes);
  ASSERT_TRUE(replica_->write_root(instance_));
  const Catalog& catalog = replica_->store->catalog();
  EXPECT_TRUE(catalog.units[unit_of_key("copy")].pieces.empty());
  EXPECT_FALSE(catalog.units[unit_of_key("copy")].image.empty());
  EXPECT_TRUE(catalog.units[unit_of_key("b")].image.empty())
      << "A short effect is always recorded.";
  expect_same_state_after_restart();
}

TEST_P(CutAllowanceTest, AnswersBeyondTheAllowanceAreKeptInAnImage) {
  const statemachine::Bytes group = statemachine::atomic_body(
      {{statemachine::kKv, statemachine::kv_body(statemachine::kv::KvOp::kRead, "long")},
       {statemachine::kKv, statemachine::kv_body(statemachine::kv::KvOp::kIncrement, "n", "", 1)}});
  std::vector<TestCommand> commands;
  while (commands.size() < 20) commands.push_back(write(group, statemachine::kSystemService));
  const statemachine::Answer last = replica_->answer(decide(commands), 19);
  ASSERT_GT(last.bytes.size(), 40'000u);
  EXPECT_LT(replica_->storage().recorded_bytes, 2 * kAllowanceBytes);
  ASSERT_TRUE(replica_->write_root(instance_));
  expect_same_state_after_restart();
  EXPECT_EQ(replica_->answer(decide({commands.back()})), last);
}

/// The sequencer is two batches beyond each cut before the workers reach it, so the sessions'
/// floors have passed answers that the images need.
TEST_P(CutAllowanceTest, RootsAreCommittedWhileEveryCutLeavesNewGaps) {
  int roots = 0;
  deliver_copies_and_puts();
  for (int round = 0; round < 30; ++round) {
    ASSERT_TRUE(
        replica_->deliveries.push({consensus::DeliveryKind::kCut, consensus::Instance{instance_}}));
    deliver_copies_and_puts();
    deliver_copies_and_puts();
    std::unique_ptr<statemachine::Cut> cut;
    while (!replica_->storage().sealed_cuts.pop(cut)) replica_->turn();
    replica_->store->take(std::move(cut), 0);
    for (int turn = 0; turn < 12; ++turn) {
      if (!replica_->store->poll(0, consensus::OrderMark{})) continue;
      replica_->store->keep_from(std::nullopt, 0);
      if (++roots % 3 != 0) continue;
      const auto survivor = start_on(std::make_shared<support::Platter>(*platter_));
      ASSERT_TRUE(survivor->load()) << store_messages();
      ASSERT_EQ(survivor->hashes().recomputed, hashes_.at(raw(survivor->store->held())));
    }
  }
  EXPECT_GE(roots, 6);
  EXPECT_GT(raw(replica_->store->held()), instance_ - 16);
  EXPECT_EQ(store_messages(), "");
}

}  // namespace
}  // namespace annulus::recovery
