// Deleted collections are freed in small steps, and yet their pages never pile up. The tests run an
// engine, because the rules of table_trees.h need it. No time passes unless a test says so.
#include "services/kv/collections/table_trees.h"

#include <algorithm>
#include <string>
#include <vector>

#include "tests/support/engine_fixture.h"
#include "tests/support/redis_body.h"

namespace annulus::statemachine {
namespace {

constexpr std::uint64_t kLimitBytes = 32U << 20U;
/// Freeing one step gives back half a segment, and may complete the emptying of a few more.
constexpr std::uint32_t kSegmentsPerStepMax = 3;

class GarbageTest : public EachSetupFixture {
 protected:
  GarbageTest() : EachSetupFixture({.limit_bytes = kLimitBytes}) {
    first_.push_upgrade(
        consensus::Versions::at_level(first_level_with(&consensus::Rules::has_redis_commands)),
        ++instance_);
  }

  /// Returns the reply. Only the first replica executes it.
  std::string run(Bytes body, std::uint8_t service = kKv) {
    const std::uint32_t before = segments().count();
    ++commands_;
    ++sequence_;
    first_.push(batch({{session_, commands_, std::move(body), service, 0, commands_}}, sequence_),
                value_id(sequence_), ++instance_);
    first_.poll();
    most_freed_ = std::max(most_freed_, before - std::min(before, segments().count()));
    EXPECT_EQ(first_.answer(sequence_).status, CommandStatus::kOk);
    return first_.answer(sequence_).bytes;
  }
  void fill_list(const std::string& key, std::uint64_t bytes, std::size_t item_bytes = 1'000) {
    const std::string item(item_bytes, 'v');
    std::vector<std::string_view> words = {"RPUSH", key};
    words.resize(2 + 40'000 / item_bytes, item);
    for (std::uint64_t i = 0; i < bytes / 40'000; ++i) run(redis_body(words));
  }
  void remove(const std::string& key) { run(kv_body(kv::KvOp::kRemove, key)); }
  /// Consecutive keys belong to different workers.
  static std::string key_number(std::uint32_t number) {
    return key_in_class(number * 90 % kv::kKeyClasses);
  }

  SegmentStore& segments() { return first_.kv().segments(); }
  /// Pages with these items are nearly full. But a heap may leave a quarter of its memory unused,
  /// and each class that was used keeps a few segments.
  void expect_peak_near_the_limit() {
    EXPECT_LE(std::uint64_t{segments().id_end()} * kv::kSegmentBytes, kLimitBytes / 2 * 3);
    const StateHashes hashes = first_.hashes();
    EXPECT_EQ(hashes.kept, hashes.recomputed);
  }

  std::uint64_t commands_ = 0;
  std::uint32_t most_freed_ = 0;  // segments, by one command
};
INSTANTIATE_FOR_EACH_SETUP(GarbageTest);

TEST_P(GarbageTest, AFullStoreIsDeletedAndFilledAgainInSmallSteps) {
  for (std::uint32_t round = 0; round < 8; ++round) {
    // Long items lie in chains of pages.
    fill_list(key_number(round), kLimitBytes / 100 * 95, round % 2 == 0 ? 1'000 : 20'000);
    remove(key_number(round));
  }
  EXPECT_LE(most_freed_, kSegmentsPerStepMax);
  expect_peak_near_the_limit();
}

TEST_P(GarbageTest, StringsTakeThePlaceOfADeletedCollection) {
  fill_list(key_number(0), kLimitBytes / 10 * 9);
  remove(key_number(0));
  const std::string key = key_number(1);
  const std::uint32_t key_class = key_class_of_key(key);
  for (std::uint64_t i = 0; i < kLimitBytes / 10 * 9 / 100'000; ++i) {
    run(kv_body(kv::KvOp::kPut, key_in_class(key_class, std::to_string(i) + "-"),
                std::string(100'000, 'v')));
  }
  EXPECT_LE(most_freed_, kSegmentsPerStepMax);
  expect_peak_near_the_limit();
}

TEST_P(GarbageTest, ATransactionFreesWhatItWritesAndDeletes) {
  fill_list("source", kLimitBytes / 8);
  GroupParts parts;
  for (std::uint32_t i = 0; i < 12; ++i) {
    parts.emplace_back(kKv, redis_body({"COPY", "source", key_number(i)}));
    parts.emplace_back(kKv, kv_body(kv::KvOp::kRemove, key_number(i)));
  }
  run(atomic_body(parts), kSystemService);
  EXPECT_GT(segments().id_end(), kLimitBytes / 4 / kv::kSegmentBytes) << "nothing was copied";
  expect_peak_near_the_limit();
}

TEST_P(GarbageTest, AScriptFreesWhatItWritesAndDeletes) {
  fill_list("source", kLimitBytes / 8);
  const std::string script =
      "local n = 0 for i = 1, 12 do n = n + redis.call('COPY', 'source', 'copy' .. i) "
      "redis.call('DEL', 'copy' .. i) end return n";
  EXPECT_EQ(run(redis_body({"EVAL", script, "0"})), ":12\r\n");
  expect_peak_near_the_limit();
}

/// The engine has made room only for what the script declares, which is far less than it writes.
TEST_P(GarbageTest, AScriptThatRunsBesideOthersFreesWhatItWritesAndDeletes) {
  const std::string script =
      "#!lua flags=declared-keys\n"
      "local item = string.rep('v', 1400) for i = 1, 250 do "
      "for j = 1, 300 do redis.call('RPUSH', KEYS[1], item) end redis.call('DEL', KEYS[1]) end";
  const std::string raises_its_growth(120'000, 'x');
  const std::uint64_t exclusive = first_.count(WorkerCounter::kExclusive);
  EXPECT_EQ(run(redis_body({"EVAL_KEYS", script, "1", "list", raises_its_growth})), "$-1\r\n");
  EXPECT_EQ(first_.count(WorkerCounter::kExclusive), exclusive);
  expect_peak_near_the_limit();
}

TEST_P(GarbageTest, WritesThatAddNothingBringParallelExecutionBack) {
  fill_list(key_number(0), kLimitBytes / 100 * 98);
  remove(key_number(0));
  const std::uint64_t unfreed = first_.kv().unfreed_bytes();
  const std::uint64_t exclusive = first_.count(WorkerCounter::kExclusive);
  // Its declared growth is more than the garbage leaves.
  const Bytes write = kv_body(kv::KvOp::kWriteRange, key_number(1), "v", 1'500'000);
  for (int i = 0; i < 600; ++i) run(write);
  const std::uint64_t alone = first_.count(WorkerCounter::kExclusive) - exclusive;
  EXPECT_GT(alone, 0U);
  EXPECT_LT(alone, 500U);
  EXPECT_LT(first_.kv().unfreed_bytes(), unfreed);
}

TEST_P(GarbageTest, TheClockFreesOneStepForEachWorkerHoweverManyClassesHaveGarbage) {
  for (std::uint32_t i = 0; i < 16; ++i) fill_list(key_number(i), kLimitBytes / 20);
  for (std::uint32_t i = 0; i < 16; ++i) remove(key_number(i));
  ASSERT_GT(first_.kv().unfreed_bytes(), kLimitBytes / 2);
  for (int tick = 1; tick < 240; ++tick) run(kv_body(kv::KvOp::kTime, "", "", tick));
  EXPECT_LE(most_freed_, kSegmentsPerStepMax * GetParam().workers);
  EXPECT_EQ(first_.kv().unfreed_bytes(), 0U);
}

}  // namespace
}  // namespace annulus::statemachine
