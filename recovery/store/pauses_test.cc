// No step of a checkpoint or of a load stops other workers, or copies more than a few segments in
// one turn. Nothing is timed: the linker routes this program's memcpy() and memmove() through a
// counter, and the test gives each stage its turns.
#include <gtest/gtest.h>
#include <sys/mman.h>
#include <unistd.h>

#include <cstdio>
#include <map>

#include "tests/support/redis_body.h"
#include "tests/support/store_fixture.h"

namespace {
std::uint64_t copied_bytes = 0;
}

// NOLINTBEGIN(bugprone-reserved-identifier,readability-identifier-naming): the linker's names
extern "C" {
void* __real_memcpy(void* to, const void* from, std::size_t bytes);
void* __real_memmove(void* to, const void* from, std::size_t bytes);
void* __wrap_memcpy(void* to, const void* from, std::size_t bytes) {
  copied_bytes += bytes;
  return __real_memcpy(to, from, bytes);
}
void* __wrap_memmove(void* to, const void* from, std::size_t bytes) {
  copied_bytes += bytes;
  return __real_memmove(to, from, bytes);
}
}
// NOLINTEND(bugprone-reserved-identifier,readability-identifier-naming)

namespace annulus::recovery {
namespace {

namespace sm = statemachine;

constexpr std::uint64_t kSegmentBytes = 256U << 10U;
/// The store may fill a pack of two segments each for a root, for tails and for images in one turn.
constexpr std::uint64_t kTurnBytesMax = 8 * kSegmentBytes;

/// Keeps the most that each stage has copied in one turn. What the disk copies is not counted,
/// since a real one does that by itself.
class TurnMeter {
 public:
  template <typename Turn>
  void measure(const std::string& stage, const support::MemoryDisk& disk, Turn&& turn) {
    const std::uint64_t before = copied_bytes - disk.copied_bytes;
    turn();
    const std::uint64_t bytes = copied_bytes - disk.copied_bytes - before;
    most_[stage] = std::max(most_[stage], bytes);
    total_ += bytes;
  }
  /// `bytes_least` shows that the work was done under the meter.
  void expect_short_turns(std::uint64_t bytes_least) const {
    for (const auto& [stage, bytes] : most_) {
      std::printf("%s: at most %s KiB in a turn\n", stage.c_str(),
                  std::to_string(bytes >> 10U).c_str());
      EXPECT_LE(bytes, kTurnBytesMax) << stage;
    }
    EXPECT_GE(total_, bytes_least);
  }

 private:
  std::map<std::string, std::uint64_t> most_;
  std::uint64_t total_ = 0;
};

class PausesTest : public StoreFixture {
 protected:
  /// The service that is stored as a whole gets its image, which does take a pause.
  PausesTest() { CHECK(replica_->write_root(instance_)); }

  /// A write to the key of this number in a key class.
  TestCommand write_in(std::uint8_t service, std::uint32_t key_class, std::uint32_t number,
                       std::size_t bytes) {
    const std::string value(bytes, static_cast<char>('a' + instance_ % 26));
    if (service == sm::kBtree) return insert(sm::btree::class_first(key_class) + number, value);
    static std::map<std::pair<std::uint32_t, std::uint32_t>, std::string> keys;
    std::string& key = keys[{key_class, number}];
    if (key.empty()) key = sm::key_in_class(key_class, std::to_string(number) + "-");
    return put(key, value);
  }
  TestCommand redis_command(const std::vector<std::string_view>& words) {
    return write(sm::redis_body(words));
  }
  /// Fills the hash "large" with 8 MB, and ends a cut that takes its image.
  std::uint64_t cut_after_large_hash() {
    order_upgrade(
        consensus::Versions::at_level(first_level_with(&consensus::Rules::has_redis_commands)));
    const std::string value(200, 'v');
    for (std::uint32_t field = 0; field < 40'000;) {
      std::vector<TestCommand> batch;
      while (batch.size() < 100) {
        batch.push_back(redis_command({"HSET", "large", std::to_string(field++), value}));
      }
      deliver(batch);
      run_workers();
    }
    return deliver_cut({unit_of_key("large")});
  }
  std::uint32_t unit_of(std::uint8_t service, std::uint32_t key_class) const {
    return replica_->storage().units.unit_of(sm::class_id(service, key_class));
  }

  /// Gives the batch to the replica without letting that run. Returns its instance.
  std::uint64_t deliver(const std::vector<TestCommand>& commands) {
    ++instance_;
    const sm::Bytes batch = sm::plain_batch(commands, instance_);
    replica_->push(batch, sm::value_id(instance_), instance_);
    reference_.push(batch, sm::value_id(instance_), instance_);
    reference_.poll();
    return instance_;
  }
  /// Ends a cut at which the units get images. Returns the hash of the state at that cut.
  std::uint64_t deliver_cut(const std::vector<std::uint32_t>& units) {
    for (const std::uint32_t unit : units) replica_->store->mark_missing(unit);
    replica_->store->poll(0, consensus::OrderMark{});
    CHECK(
        replica_->deliveries.push({consensus::DeliveryKind::kCut, consensus::Instance{instance_}}));
    return reference_.hashes().recomputed;
  }

  /// Returns false if the workers had nothing to do.
  bool turn_of_workers(const std::string& stage) {
    std::uint32_t work = 0;
    for (dataplane::Stage* worker : replica_->workers) {
      meter_.measure(stage, *replica_->disk, [&] { work += worker->poll(0, 8).work; });
    }
    return replica_->take_replies() || work != 0;
  }
  void run_workers() {
    for (int quiet = 0; quiet < 3;) quiet = turn_of_workers("worker") ? 0 : quiet + 1;
  }
  /// Lets the workers run first, so that they have to copy what they change. Then it writes the
  /// root of the cut that was delivered, and restarts from that.
  void expect_root_to_give(std::uint64_t hash) {
    run_workers();
    std::unique_ptr<sm::Cut> cut;
    ASSERT_TRUE(replica_->storage().sealed_cuts.pop(cut));
    const consensus::Instance through = cut->through;
    Store& store = *replica_->store;
    meter_.measure("store", *replica_->disk, [&] { store.take(std::move(cut), 0); });
    for (int turn = 0; store.held() != through; ++turn) {
      ASSERT_LT(turn, 1'000);
      meter_.measure("store", *replica_->disk, [&] { store.poll(0, consensus::OrderMark{}); });
    }
    restart();
    for (int turn = 0; replica_->loader.has_other_work(); ++turn) {
      ASSERT_LT(turn, 20'000);
      meter_.measure("loader", *replica_->disk, [&] {
        replica_->store->disk().poll();
        replica_->loader.poll(replica_->now += kMillisecond, false);
      });
      turn_of_workers("loading worker");
    }
    replica_->poll();
    ASSERT_TRUE(replica_->loader.is_complete()) << store_messages();
    EXPECT_EQ(replica_->hashes().recomputed, hash);
  }

  void expect_short_turns_for_a_large_class(std::uint8_t service, std::uint32_t key_class,
                                            std::uint32_t value_bytes);
  void expect_others_to_pass_a_held_worker(std::uint8_t service, std::uint32_t classes);

  TurnMeter meter_;
};

StoreSetup at_full_size(std::uint32_t workers, const char* execution) {
  return {.workers = workers, .execution = execution, .has_default_sizes = true};
}
const auto kParallelSetups =
    testing::Values(at_full_size(4, "ranges"), at_full_size(4, "graph"), at_full_size(4, "bitmap"));
INSTANTIATE_TEST_SUITE_P(Parallel, PausesTest, kParallelSetups, testing::PrintToStringParamName());
INSTANTIATE_TEST_SUITE_P(Sequential, PausesTest, testing::Values(at_full_size(1, "sequential")),
                         testing::PrintToStringParamName());

/// The class gets 8 MB in one cut, and an image at that cut. The next batch changes all its
/// segments.
void PausesTest::expect_short_turns_for_a_large_class(std::uint8_t service, std::uint32_t key_class,
                                                      std::uint32_t value_bytes) {
  constexpr std::uint32_t kClassBytes = 8'000'000;
  const std::uint32_t keys = kClassBytes / value_bytes;
  for (std::uint32_t key = 0; key < keys;) {
    std::vector<TestCommand> batch;
    while (batch.size() < 40'000 / value_bytes) {
      batch.push_back(write_in(service, key_class, key++, value_bytes));
    }
    deliver(batch);
    run_workers();
  }
  const std::uint64_t hash = deliver_cut({unit_of(service, key_class)});
  std::vector<TestCommand> batch;
  for (std::uint32_t key = 0; key < keys; key += keys / 100) {
    batch.push_back(write_in(service, key_class, key, 1));
  }
  deliver(batch);
  expect_root_to_give(hash);
  meter_.expect_short_turns(3 * std::uint64_t{kClassBytes});
}

TEST_P(PausesTest, LargeClassOfTheKeyValueStoreIsCopiedAndLoadedInShortTurns) {
  expect_short_turns_for_a_large_class(sm::kKv, 200, 8'000);
}

TEST_P(PausesTest, LargeClassOfTheBtreeIsCopiedAndLoadedInShortTurns) {
  expect_short_turns_for_a_large_class(sm::kBtree, sm::btree::class_of(1ULL << 50U), 1'000);
}

TEST_P(PausesTest, LargeCollectionIsChangedDuringItsCheckpointInShortTurns) {
  const std::uint64_t hash = cut_after_large_hash();
  std::vector<TestCommand> batch;
  for (std::uint32_t field = 0; field < 40'000; field += 400) {
    batch.push_back(redis_command({"HDEL", "large", std::to_string(field)}));
  }
  deliver(batch);
  expect_root_to_give(hash);
  meter_.expect_short_turns(24'000'000);
}

TEST_P(PausesTest, LargeCollectionIsDeletedDuringItsCheckpointInShortTurns) {
  const std::uint64_t hash = cut_after_large_hash();
  const std::uint64_t deleting = deliver({write(sm::kv_body(sm::kv::KvOp::kRemove, "large"))});
  run_workers();
  EXPECT_EQ(replica_->answer(deleting).status, sm::CommandStatus::kOk);
  expect_root_to_give(hash);
  meter_.expect_short_turns(24'000'000);
}

/// The leaves of a hash lie all over its segments, so nearly each one would need another copy.
TEST_P(PausesTest, WritesDoNotCopyTheSegmentsOfADeletedCollectionDuringItsCheckpoint) {
  const std::uint64_t hash = cut_after_large_hash();
  deliver({write(sm::kv_body(sm::kv::KvOp::kRemove, "large"))});
  deliver({write_in(sm::kKv, sm::key_class_of_key("large"), 0, 100'000)});
  expect_root_to_give(hash);
  meter_.expect_short_turns(24'000'000);
}

TEST_P(PausesTest, GarbageInAnImageIsFreedInShortTurnsWhileItIsLoaded) {
  expect_root_to_give(cut_after_large_hash());
  deliver({write(sm::kv_body(sm::kv::KvOp::kRemove, "large"))});
  expect_root_to_give(deliver_cut({unit_of_key("large")}));
  EXPECT_LE(replica_->kv().segments().count(), 4U);
  meter_.expect_short_turns(40'000'000);
}

/// No limit applies to a replay, so the garbage of all tails could otherwise exceed the memory.
TEST_P(PausesTest, LargeCollectionThatATailDeletesIsFreedInShortTurnsWhileItIsLoaded) {
  expect_root_to_give(cut_after_large_hash());
  deliver({write(sm::kv_body(sm::kv::KvOp::kRemove, "large"))});
  run_workers();
  ASSERT_GT(replica_->kv().unfreed_bytes(), 7'000'000U);
  expect_root_to_give(deliver_cut({}));
  EXPECT_EQ(replica_->kv().unfreed_bytes(), 0U);
  EXPECT_LE(replica_->kv().segments().count(), 4U);
  meter_.expect_short_turns(24'000'000);
}

TEST_P(PausesTest, CachedAnswersOfAClassAreCopiedInShortTurns) {
  decide({put("long", std::string(40'000, 'v'))});
  const sm::Bytes group = sm::atomic_body({{sm::kKv, sm::kv_body(sm::kv::KvOp::kRead, "long")},
                                           {sm::kKv, sm::kv_body(sm::kv::KvOp::kRead, "long")},
                                           {sm::kKv, sm::kv_body(sm::kv::KvOp::kPut, "n", "1")}});
  for (int i = 0; i < 100; ++i) decide({write(group, sm::kSystemService)});
  expect_root_to_give(deliver_cut({unit_of_key("long"), unit_of_key("n")}));
  meter_.expect_short_turns(8'000'000);
}

/// The sessions take 4 MB, and an unfinished command takes 8 MB. Both change while they are saved.
TEST_P(PausesTest, SessionsAndUnfinishedCommandsAreSavedInShortTurns) {
  std::uint64_t last_session = 0;
  for (std::uint64_t opened = 1; opened < 64'000;) {
    std::vector<TestCommand> batch;
    while (batch.size() < 1'000) {
      batch.push_back({0, ++opened, sm::open_body(1, 8, true), sm::kSystemService, 0, opened});
    }
    const sm::Answer answer = replica_->answer(decide(batch), 999);
    ASSERT_EQ(answer.status, sm::CommandStatus::kOk);
    last_session = static_cast<std::uint64_t>(sm::kv::decode_integer(sm::kv::bytes(answer.bytes)));
  }
  const std::vector<TestCommand> pieces = sm::in_pieces(write(sm::Bytes(8'000'000)), 32'000);
  decide({pieces[0]});
  ASSERT_GE(replica_->sessions().long_commands().segments(), 30u);
  const std::uint64_t hash = deliver_cut({});
  const std::uint64_t later =
      deliver({{last_session, 1, sm::kv_body(sm::kv::KvOp::kPut, "k", "v")}});
  for (std::size_t i = 1; i < pieces.size() - 1; i += 20) deliver({pieces[i]});
  // The meter misses copies of single records, which the compiler inlines. So the turns are
  // counted.
  for (std::uint64_t turn = 0; turn < 12'000'000 / kSegmentBytes; ++turn) turn_of_workers("worker");
  EXPECT_EQ(replica_->storage().sealed_cuts.front(), nullptr);
  EXPECT_EQ(replica_->answer(later).status, sm::CommandStatus::kOk);
  expect_root_to_give(hash);
  meter_.expect_short_turns(20'000'000);
}

class HeldWorkerTest : public PausesTest {};
INSTANTIATE_TEST_SUITE_P(Parallel, HeldWorkerTest, kParallelSetups,
                         testing::PrintToStringParamName());

/// Every batch has one write, and the classes are spread over all owners. Those before the cut get
/// images. What is given to the held worker has to wait, with or without a cut.
void PausesTest::expect_others_to_pass_a_held_worker(std::uint8_t service, std::uint32_t classes) {
  constexpr std::uint32_t kBatches = 12;
  const auto class_of = [&](std::uint32_t batch) { return classes / kBatches * batch + 1; };
  replica_->stalled = {replica_->workers.size() - 1};
  std::vector<std::uint32_t> copied;
  for (std::uint32_t i = 0; i < kBatches; ++i) {
    deliver({write_in(service, class_of(i), 0, 100)});
    copied.push_back(unit_of(service, class_of(i)));
  }
  const std::uint64_t hash = deliver_cut(copied);
  replica_->poll();
  std::uint32_t executed = 0;
  for (std::uint32_t i = 0; i < kBatches; ++i) {
    const std::uint64_t batch = deliver({write_in(service, class_of(i) + 1, 0, 100)});
    replica_->poll();
    executed += replica_->has_answer(batch) ? 1 : 0;
  }
  std::printf("%u of %u later batches are executed\n", executed, kBatches);
  EXPECT_GE(executed, kBatches / 2);
  // These have no key in common with the held commands, but must stay out of their classes' images.
  for (std::uint32_t i = 0; i < kBatches; ++i) deliver({write_in(service, class_of(i), 1, 100)});
  replica_->poll();
  EXPECT_EQ(replica_->storage().sealed_cuts.front(), nullptr);
  replica_->stalled.clear();
  expect_root_to_give(hash);
}

TEST_P(HeldWorkerTest, OthersGoOnBehindACutInTheKeyValueStore) {
  expect_others_to_pass_a_held_worker(sm::kKv, sm::kv::kKeyClasses);
}

TEST_P(HeldWorkerTest, OthersGoOnBehindACutInTheBtree) {
  expect_others_to_pass_a_held_worker(sm::kBtree, sm::btree::kKeyClasses);
}

/// Nothing is copied here, so the meter cannot see it. Instead a read of the entries would crash.
TEST(Pauses, BtreeReadsOnlyTheHeadsOfSegmentsAtTheEndOfALoad) {
  const auto source = sm::make_test_services(1U << 20U);
  const auto target = sm::make_test_services(1U << 20U);
  sm::ServiceHarness harness;
  const std::uint32_t key_class = sm::btree::class_of(1ULL << 50U);
  for (std::uint64_t key = 0; key < 2'000; ++key) {
    harness.run(*source[sm::kBtree],
                sm::btree::insert_body((1ULL << 50U) + key, std::string(900, 'v')));
  }
  const sm::SegmentStore& from = source[sm::kBtree]->segments();
  sm::SegmentStore& to = target[sm::kBtree]->segments();
  std::vector<sm::SegmentId> ids;
  for (const sm::SegmentId id : from.segments_of(key_class)) {
    ids.push_back(to.install(from.bytes(id)).value());
    ASSERT_TRUE(target[sm::kBtree]->on_segment_installed(ids.back()).ok());
    const auto page = static_cast<std::size_t>(getpagesize());
    ASSERT_EQ(mprotect(to.at(ids.back()) + page, to.segment_bytes() - page, PROT_NONE), 0);
  }
  ASSERT_GE(ids.size(), 7u);
  sm::ClassStorage& storage = *target[sm::kBtree]->owned()->class_storage();
  ASSERT_TRUE(storage.load_class(0, key_class, ids, {}).ok());
  EXPECT_EQ(storage.summarize(key_class, nullptr),
            source[sm::kBtree]->owned()->class_storage()->summarize(key_class, nullptr));
}

/// The catalog has as many extents as a store lets it have.
TEST(Pauses, ManifestsAreMergedInShortTurns) {
  constexpr std::uint32_t kExtents = 1U << 18U;
  const auto services = sm::make_test_services(1U << 20U);
  const sm::UnitTable units(sm::borrow_services(services));
  Catalog catalog(units.count());
  for (std::uint32_t i = 0; i < kExtents; ++i) {
    const std::uint32_t unit = 1 + i % 256;
    catalog.add(unit, {.cut = 1 + i, .unit = raw(units.name(unit)), .kind = ExtentKind::kPiece});
  }
  auto owned = std::make_unique<support::MemoryDisk>(std::make_shared<support::Platter>(8'192));
  support::MemoryDisk& memory = *owned;
  StoreDisk disk(std::move(owned));
  SpaceMap space(memory.bytes(), {});
  ExtentWriter writer(disk, space);
  RootWriter roots({}, units, writer, space, StoreOptions{}.pack_bytes);
  roots.distrust_manifests();
  TurnMeter meter;
  meter.measure("store", memory, [&] { roots.begin(catalog, kExtents, {}, {}); });
  while (roots.is_writing()) {
    disk.poll();
    ASSERT_EQ(writer.poll(), std::nullopt);
    meter.measure("store", memory, [&] { roots.poll(true); });
  }
  meter.expect_short_turns(kExtents * sizeof(Extent));

  CatalogReader reader(units);
  const Io index = read_now(memory, roots.head().index);
  const auto parts = CatalogReader::parse_index(index.content(roots.head().index).value());
  for (const Extent& part : parts.value()) {
    ASSERT_TRUE(reader.add(part, read_now(memory, part).content(part).value()).ok());
  }
  const std::vector<Extent> found = reader.take({}, 0).all_extents();
  const auto cut_of = [](const Extent& extent) { return extent.cut.get(); };
  EXPECT_TRUE(std::ranges::equal(found, catalog.all_extents(), {}, cut_of, cut_of));
}

}  // namespace
}  // namespace annulus::recovery
