// A replica cuts only when that is of use, and writes a tail or an image, whichever is smaller.
#include <gtest/gtest.h>

#include <bit>
#include <numeric>
#include <random>
#include <set>

#include "recovery/store/checkpointer.h"
#include "tests/support/frames.h"
#include "tests/support/store_fixture.h"

namespace annulus::recovery {
namespace {

class CheaperWritesTest : public StoreFixture {
 protected:
  static constexpr std::size_t kValueBytes = 1'000;

  CheaperWritesTest() {
    replica_->options.cut_bytes_least = 64U << 10U;
    write_root();
  }
  /// Calls `key_of` for the key of each write.
  template <typename KeyOf>
  void write_values(int count, KeyOf&& key_of) {
    for (int first = 0; first < count; first += 25) {
      std::vector<TestCommand> commands;
      for (int i = first; i < std::min(count, first + 25); ++i) {
        commands.push_back(put(key_of(), std::string(kValueBytes, 'a' + instance_ % 26)));
      }
      decide(commands);
    }
  }
  void overwrite(const std::string& key, int count) {
    write_values(count, [&] { return key; });
  }
  void write_root() { ASSERT_TRUE(replica_->write_root(instance_)) << store_messages(); }
  const StoredUnit& stored(const std::string& key) const {
    return replica_->store->catalog().units[unit_of_key(key)];
  }
  std::uint64_t count(StoreCounter counter) const { return replica_->counters.file[counter].get(); }
  std::uint64_t cuts() const {
    return replica_->counters.checkpoint[CheckpointCounter::kParts].get();
  }
};
INSTANTIATE_TEST_SUITE_P(
    All, CheaperWritesTest,
    testing::Values(StoreSetup{.has_default_sizes = true},
                    StoreSetup{.workers = 3, .has_default_sizes = true},
                    StoreSetup{.workers = 3, .execution = "graph", .has_default_sizes = true}),
    testing::PrintToStringParamName());

TEST_P(CheaperWritesTest, OverwrittenKeyGetsAnImageAtTheSameCutAtWhichAnotherGetsATail) {
  const std::uint64_t written = count(StoreCounter::kBytesWritten);
  const std::uint64_t cuts_before = cuts();
  overwrite("hot", 1'000);
  overwrite("cold", 1);
  write_root();
  EXPECT_EQ(cuts(), cuts_before + 1);
  EXPECT_LT(count(StoreCounter::kBytesWritten) - written, 100 * kValueBytes);
  EXPECT_EQ(count(StoreCounter::kTailsSkipped), 1U);
  EXPECT_TRUE(stored("hot").pieces.empty());
  EXPECT_TRUE(stored("cold").image.empty());
  expect_same_state_after_restart();
}

TEST_P(CheaperWritesTest, ConfirmedAnswersDoNotPileUpFromCutToCut) {
  const auto write_and_cut = [this] {
    for (int first = 0; first < 5'000; first += 25) {
      std::vector<TestCommand> commands;
      for (int i = first; i < first + 25; ++i) commands.push_back(put(std::to_string(i), "v"));
      decide(commands);
    }
    write_root();
    return replica_->engine().state().engine.answers.bytes();
  };
  write_and_cut();
  const std::uint64_t bytes = write_and_cut();
  for (int cut = 0; cut < 8; ++cut) EXPECT_LE(write_and_cut(), 2 * bytes);
}

TEST_P(CheaperWritesTest, ClassBuildsNoTailAfterItsImageWasSmallerAndResumesWhenItIsQuiet) {
  overwrite("hot", 100);
  write_root();
  overwrite("hot", 1);
  replica_->store->prepare_cut();
  ASSERT_TRUE(
      replica_->deliveries.push({consensus::DeliveryKind::kCut, consensus::Instance{instance_}}));
  std::unique_ptr<statemachine::Cut> cut;
  while (!replica_->storage().sealed_cuts.pop(cut)) replica_->turn();
  EXPECT_TRUE(cut->pieces[unit_of_key("hot")].empty());
  replica_->store->take(std::move(cut), 0);
  write_root();
  overwrite("hot", 1);
  write_root();
  EXPECT_EQ(stored("hot").pieces.size(), 1U);
  expect_same_state_after_restart();
}

TEST_P(CheaperWritesTest, ImageLeavesOutAnswersThatNoClientNeeds) {
  const statemachine::Bytes pop =
      statemachine::kv_body(statemachine::kv::KvOp::kReadAndRemove, "queue");
  for (int i = 0; i < 20; ++i) decide({put("queue", std::string(20'000, 'v')), write(pop)});
  overwrite("queue", 500);
  const TestCommand last = write(pop);
  const statemachine::Answer answer = replica_->answer(decide({last}));
  ASSERT_EQ(answer.bytes.size(), kValueBytes);
  write_root();
  EXPECT_TRUE(stored("queue").pieces.empty());
  EXPECT_LT(bytes_of(stored("queue").image), 100'000U) << "The old answers have 400 KB.";
  expect_same_state_after_restart();
  EXPECT_EQ(replica_->answer(decide({last})), answer);
}

TEST_P(CheaperWritesTest, RootFollowsWhenAClassIsEmptiedBeforeItsImageIsCopied) {
  overwrite("hot", 100);
  replica_->cut(instance_);
  decide({write(statemachine::kv_body(statemachine::kv::KvOp::kClear, "")), put("hot", "new")});
  write_root();
  EXPECT_EQ(replica_->counters.checkpoint[CheckpointCounter::kGivenUp].get(), 1U);
  expect_same_state_after_restart();
}

/// A backup needs the root at its marker, which must not depend on an image of a later cut.
TEST_P(CheaperWritesTest, TailsAreKeptWhileTheStoreHasReaders) {
  Store& store = *replica_->store;
  store.keep_from(store.head().prefix.revision, 0);
  store.poll(replica_->now, consensus::OrderMark{});
  overwrite("hot", 100);
  replica_->cut(instance_);
  write_root();
  EXPECT_GT(bytes_of(stored("hot").pieces), 100 * kValueBytes);
}

TEST_P(CheaperWritesTest, StateThatOnlyGrowsIsWrittenOnce) {
  const std::uint64_t images = count(StoreCounter::kImagesWritten);
  int keys = 0;
  for (int round = 0; round < 6; ++round) {
    write_values(500, [&] { return "key" + std::to_string(keys++); });
    write_root();
  }
  EXPECT_EQ(count(StoreCounter::kImagesWritten), images);
  expect_same_state_after_restart();
}

TEST_P(CheaperWritesTest, UniformOverwritesWriteLittleMoreThanTheirTailsWhichStayBounded) {
  constexpr int kKeys = 3'000;
  constexpr int kWritesPerCut = 750;
  constexpr int kCuts = 24;
  std::mt19937 random(1);
  const auto write_cuts = [&] {
    for (int round = 0; round < kCuts; ++round) {
      write_values(kWritesPerCut, [&] { return "key" + std::to_string(random() % kKeys); });
      write_root();
    }
  };
  write_cuts();
  const std::uint64_t written = count(StoreCounter::kBytesWritten);
  write_cuts();
  EXPECT_LT(count(StoreCounter::kBytesWritten) - written,
            kCuts * kWritesPerCut * kValueBytes * 16 / 10);
  EXPECT_LT(count(StoreCounter::kTailBytes), 2 * kKeys * kValueBytes);
  expect_same_state_after_restart();
}

/// The state needs more extents than `small_extents_max`, as one of 100 GB does with usual sizes.
TEST_P(CheaperWritesTest, ManyExtentsOfALargeStateCauseNoImages) {
  replica_->options.small_extents_max = 64;
  replica_->options.pack_bytes = 32U << 10U;
  constexpr int kWritesPerCut = 1'500;
  constexpr int kCuts = 12;
  std::mt19937 random(1);
  const auto write_cuts = [&] {
    for (int round = 0; round < kCuts; ++round) {
      write_values(kWritesPerCut, [&] { return "key" + std::to_string(random() % 6'000); });
      write_root();
    }
  };
  write_cuts();
  const std::uint64_t written = count(StoreCounter::kBytesWritten);
  write_cuts();
  EXPECT_GT(replica_->store->catalog().extents, 10 * replica_->options.small_extents_max);
  EXPECT_LT(count(StoreCounter::kBytesWritten) - written,
            kCuts * kWritesPerCut * kValueBytes * 16 / 10);
}

/// Every third class has a younger tail than its neighbours, with which it shares its writes.
TEST_P(CheaperWritesTest, ClassesGetImagesInTheOrderInWhichTheyLieInTheFile) {
  std::vector<std::string> keys;
  for (int i = 0; i < 2'000; ++i) keys.push_back("key" + std::to_string(i));
  const auto write_all = [&] {
    std::size_t next = 0;
    write_values(2'000, [&] { return keys[next++]; });
  };
  write_all();
  for (const std::string& key : keys) {
    if (unit_of_key(key) % 3 == 0) replica_->store->rewrite(unit_of_key(key));
  }
  write_root();
  const std::uint64_t first_cuts = replica_->store->head().index.cut;
  const auto is_rewritten = [&](const std::string& key) {
    return stored(key).record.image_cut > first_cuts;
  };
  while (std::ranges::none_of(keys, is_rewritten)) {
    ASSERT_LT(cuts(), 20U);
    write_all();
    write_root();
  }
  std::ranges::sort(keys, {},
                    [&](const std::string& key) { return place_in_turn(unit_of_key(key)); });
  EXPECT_FALSE(is_rewritten(keys.back()));
  EXPECT_TRUE(std::ranges::is_partitioned(keys, is_rewritten));
}

/// All classes of a small state are overwritten, so that each owes an image.
class ImagesInStepsTest : public CheaperWritesTest {
 protected:
  static constexpr int kKeys = 1'000;
  static constexpr std::uint64_t kStepBytes = 100 * kValueBytes;

  ImagesInStepsTest() {
    replica_->options.image_bytes_per_cut = kStepBytes;
    write_randomly(12 * kKeys);
  }
  void write_randomly(int count) {
    write_values(count, [this] { return "key" + std::to_string(random_() % kKeys); });
  }
  std::uint32_t images_begun() { return replica_->storage().images_begun; }

  std::mt19937 random_{1};
};
INSTANTIATE_TEST_SUITE_P(
    All, ImagesInStepsTest,
    testing::Values(StoreSetup{.has_default_sizes = true},
                    StoreSetup{.workers = 3, .has_default_sizes = true},
                    StoreSetup{.workers = 3, .execution = "graph", .has_default_sizes = true}),
    testing::PrintToStringParamName());

TEST_P(ImagesInStepsTest, FewClassesAreCopiedAtATimeAndARootFollowsUnderLoad) {
  for (int round = 0; round < 2; ++round) {
    const std::uint64_t written = count(StoreCounter::kBytesWritten);
    const std::uint64_t first = instance_;
    replica_->cut(instance_);
    for (int turns = 0; raw(replica_->store->held()) < first; ++turns) {
      ASSERT_LT(turns, 200);
      ASSERT_LE(images_begun(), 256 / 4);
      write_randomly(10);
      replica_->store_step(instance_);
    }
    EXPECT_LT(count(StoreCounter::kBytesWritten) - written, 4 * kKeys * kValueBytes);
    write_randomly(12 * kKeys);
  }
  write_root();
  expect_same_state_after_restart();
}

TEST_P(ImagesInStepsTest, TheShortCutsDoNotMakeTheClassesBuildTailsAgain) {
  write_root();
  ASSERT_GT(cuts(), 5U);
  const std::uint64_t skipped = count(StoreCounter::kTailsSkipped);
  write_randomly(kKeys / 4);
  replica_->cut(instance_);
  EXPECT_GT(count(StoreCounter::kTailsSkipped), skipped + 50);
}

/// A backup needs the root at its marker.
TEST_P(ImagesInStepsTest, ARootThatIsDueAtOneCutGetsAllImagesThatAreLeftThere) {
  replica_->cut(instance_);
  write_randomly(100);
  const std::uint64_t marker = instance_;
  ASSERT_TRUE(replica_->store->stop_root_at(consensus::Instance{marker}));
  replica_->cut(marker);
  for (int turns = 0; turns < 100 && raw(replica_->store->held()) < marker; ++turns) {
    write_randomly(10);
    replica_->store_step(instance_);
  }
  EXPECT_EQ(raw(replica_->store->held()), marker);
}

TEST_P(ImagesInStepsTest, ARootFollowsAlthoughClassesLoseTheirTailsBetweenAllCuts) {
  const std::uint64_t first = instance_;
  replica_->cut(instance_);
  for (int turns = 0; raw(replica_->store->held()) < first; ++turns) {
    ASSERT_LT(turns, 200);
    for (int key = 0; key < kKeys; ++key) {
      replica_->storage().images[unit_of_key("key" + std::to_string(key))].owe();
    }
    write_randomly(10);
    replica_->store_step(instance_);
  }
}

TEST(ImagesInTurn, AnyEightInARowAreOfEveryThirdOfTheKeyClasses) {
  std::vector<std::uint32_t> units(256);
  std::iota(units.begin(), units.end(), 1);
  std::ranges::sort(units, {}, place_in_turn);
  for (std::size_t first = 0; first + 8 <= units.size(); ++first) {
    std::set<std::uint32_t> thirds;
    for (const std::uint32_t unit : std::span(units).subspan(first, 8)) thirds.insert(unit / 86);
    EXPECT_EQ(thirds.size(), 3U) << first;
  }
}

class CutSizeTest : public testing::Test {
 protected:
  static constexpr std::uint32_t kCutBytesLeast = 100'000;
  static constexpr std::uint32_t kReplayBytes = 1'000'000;

  ~CutSizeTest() override { replica_.poll(); }
  /// The stored state has the given size.
  void start(std::uint64_t live_bytes, std::optional<std::uint32_t> phase_percent = {}) {
    const StoreOptions options{.replay_bytes = kReplayBytes,
                               .cut_bytes_least = kCutBytesLeast,
                               .cut_phase_percent = phase_percent};
    auto disk = std::make_unique<support::MemoryDisk>(std::make_shared<support::Platter>(2'048));
    OpenedFile file = open_state_file(std::move(disk), {}, options, replica_.engine()).value();
    file.catalog.units[1].record.weight = live_bytes;
    const consensus::ReplicaRecovery::Setting setting{
        members_, 0, learner_, check_, replica_.exchange, replica_.deliveries, pool_, founding_};
    checkpointer_.emplace(setting, replica_.storage(), std::move(file), options);
  }
  bool is_cut_due_after(std::uint32_t bytes) {
    checkpointer_->on_delivered(bytes);
    return checkpointer_->cut_if_due(consensus::Instance{++instance_});
  }

  statemachine::Replica replica_{0};
  const consensus::Configuration members_ = support::configuration(3);
  dataplane::BufferPool pool_{16, support::kValueBytesMax};
  consensus::Learner learner_{members_, 0, {}, pool_};
  consensus::FoundingFilter founding_{members_};
  consensus::HistoryCheck check_{members_, learner_.history(),
                                 consensus::HistoryCheck::Role::kReplica};
  std::optional<Checkpointer> checkpointer_;
  std::uint64_t instance_ = 0;
};

TEST_F(CutSizeTest, SmallStateWaitsUntilARestartWouldReplayTooMuch) {
  start(kReplayBytes / 2);
  EXPECT_FALSE(is_cut_due_after(kReplayBytes - 1'000));
  EXPECT_TRUE(is_cut_due_after(1'000));
}

TEST_F(CutSizeTest, SmallStateIsCutWhenALogNeedsRoom) {
  start(0);
  EXPECT_FALSE(is_cut_due_after(1'000));
  checkpointer_->on_hold({2, 20});
  EXPECT_TRUE(is_cut_due_after(0));
}

TEST_F(CutSizeTest, TheEngineGetsItsCutAfterAnInterval) {
  start(0);
  replica_.storage().wants_cut = true;
  EXPECT_FALSE(is_cut_due_after(0));
  checkpointer_->run_store(kSecond);
  EXPECT_TRUE(is_cut_due_after(0));
  EXPECT_FALSE(replica_.storage().wants_cut);
}

TEST_F(CutSizeTest, TheEngineGetsItsCutAtOnceWhenMemoryIsShort) {
  start(0);
  replica_.storage().needs_cut = true;
  EXPECT_TRUE(is_cut_due_after(0));
  EXPECT_FALSE(replica_.storage().needs_cut);
}

TEST_F(CutSizeTest, OrderThatComesToRestIsCutUnlessThereIsLittleToReplay) {
  start(0);
  Nanos now = 0;
  const auto is_due_after_pause = [&](Nanos pause) {
    checkpointer_->prepare_store_turn(false);
    checkpointer_->run_store(now += pause);
    return checkpointer_->cut_if_due(consensus::Instance{instance_});
  };
  EXPECT_FALSE(is_cut_due_after(kReplayBytes / 100));
  EXPECT_FALSE(is_due_after_pause(10 * kSecond));
  EXPECT_FALSE(is_cut_due_after(kReplayBytes / 100));
  EXPECT_FALSE(is_due_after_pause(kSecond / 2));
  EXPECT_TRUE(is_due_after_pause(kSecond / 2));
}

TEST_F(CutSizeTest, LargeStateDoesNotWait) {
  start(kReplayBytes);
  EXPECT_FALSE(is_cut_due_after(kCutBytesLeast - 1'000));
  EXPECT_TRUE(is_cut_due_after(1'000));
}

TEST_F(CutSizeTest, CutsWithAPhaseComeAtShiftedPlacesOfTheOrder) {
  constexpr std::uint32_t kDistance = std::bit_floor(kCutBytesLeast);
  start(kReplayBytes, 25);
  EXPECT_FALSE(is_cut_due_after(kDistance * 3 / 4 - 1'000));
  EXPECT_TRUE(is_cut_due_after(1'000));
  EXPECT_FALSE(is_cut_due_after(kDistance - 2'000));
  EXPECT_TRUE(is_cut_due_after(2'000));
}

/// The acceptors ask one replica after the other, which would bring their cuts together by chance.
TEST_F(CutSizeTest, ACutThatALogHasAskedForDoesNotMoveThePlaceOfTheNext) {
  constexpr std::uint32_t kDistance = std::bit_floor(kCutBytesLeast);
  start(kReplayBytes, 25);
  EXPECT_FALSE(is_cut_due_after(kDistance / 2));
  checkpointer_->on_hold({2, 20});
  EXPECT_TRUE(is_cut_due_after(0));
  EXPECT_FALSE(is_cut_due_after(kDistance / 4 - 2'000));
  EXPECT_TRUE(is_cut_due_after(2'000));
}

TEST_F(CutSizeTest, TailsThatGrowFasterThanTheOrderDoNotWaitForThePlaceOfTheCut) {
  start(kReplayBytes, 0);
  replica_.storage().recorded_bytes = std::uint64_t{2} * kCutBytesLeast;
  EXPECT_TRUE(is_cut_due_after(0));
}

TEST_F(CutSizeTest, WholeServiceDoesNotWait) {
  start(0);
  replica_.storage().whole_service_bytes = kCutBytesLeast;
  EXPECT_TRUE(is_cut_due_after(0));
}

TEST_F(CutSizeTest, HugeStateReplaysNoMoreThanTheSetting) {
  start(std::uint64_t{1'000} * kReplayBytes);
  EXPECT_FALSE(is_cut_due_after(kReplayBytes - 1'000));
  EXPECT_TRUE(is_cut_due_after(1'000));
}

class PacedWritesTest : public CheaperWritesTest {
 protected:
  /// Cuts after 2 MB of new keys, and returns the time until the cut's root is durable.
  Nanos time_for_cut(bool is_demanded) {
    write_values(2'000, [this] { return std::to_string(++keys_); });
    replica_->cut(instance_);
    if (is_demanded) replica_->store->demand_root(consensus::Instance{instance_});
    const Nanos began = replica_->now;
    while (raw(replica_->store->held()) != instance_ && replica_->now < began + 10 * kSecond) {
      replica_->now = std::clamp(replica_->store->deadline(replica_->now),
                                 replica_->now + kMicrosecond, began + 10 * kSecond);
      replica_->store_step(instance_);
    }
    return replica_->now - began;
  }
  int keys_ = 0;
};
INSTANTIATE_TEST_SUITE_P(All, PacedWritesTest,
                         testing::Values(StoreSetup{.has_default_sizes = true,
                                                    .paced_bytes_per_ms_least = 10'000}),
                         testing::PrintToStringParamName());

TEST_P(PacedWritesTest, ACutIsSpreadOverTimeUnlessItsRootIsAwaited) {
  const Nanos paced = time_for_cut(false);
  EXPECT_GT(paced, 140 * kMillisecond);
  EXPECT_LT(paced, 400 * kMillisecond);
  EXPECT_LT(time_for_cut(true), 10 * kMillisecond);
  expect_same_state_after_restart();
}

TEST_P(PacedWritesTest, TheCoreMaySleepDuringAWriteThatNobodyWaitsFor) {
  write_values(100, [this] { return std::to_string(++keys_); });
  replica_->disk->hold = true;
  replica_->cut(instance_);
  replica_->now += kSecond;
  while (replica_->disk->writes().empty()) replica_->store_step(instance_);
  EXPECT_GT(replica_->store->deadline(replica_->now), replica_->now);
  replica_->store->demand_root();
  EXPECT_EQ(replica_->store->deadline(replica_->now), replica_->now);
}

TEST(WritePace, KeepsAheadOfTheOrder) {
  WritePace pace(1'000);
  pace.on_order(1'000, kSecond);
  pace.on_order(100'001'000, 2 * kSecond);
  pace.on_written(250'000, 2 * kSecond);
  EXPECT_EQ(pace.next_write_at(), 2 * kSecond + kMillisecond);
  pace.on_order(100'001'000, 3 * kSecond);
  pace.on_written(250'000, 3 * kSecond);
  EXPECT_LT(pace.next_write_at(), 3 * kSecond + 2 * kMillisecond) << "A pause slows it a little.";
}

TEST_P(PacedWritesTest, ACutHurriesOnceTheNextHasCome) {
  write_values(2'000, [this] { return std::to_string(++keys_); });
  replica_->cut(instance_);
  const std::uint64_t first = instance_;
  write_values(10, [this] { return std::to_string(++keys_); });
  replica_->cut(instance_);
  // The test does not advance the clock, so a write that obeyed the rate limit would never start.
  for (int i = 0; i < 10'000; ++i) replica_->store_step(instance_);
  EXPECT_GE(raw(replica_->store->held()), first);
}

}  // namespace
}  // namespace annulus::recovery
