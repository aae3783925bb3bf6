// Exact versions: what kUnchanged says about keys that kWatchKeys has registered.
#include "services/kv/table/kv_watch_table.h"

#include <gtest/gtest.h>

#include "services/kv/kv_command_stream.h"
#include "services/kv_service/kv_service.h"

namespace annulus::statemachine::kv {
namespace {

class KvExactWatch : public testing::Test {
 protected:
  Answer run(const std::string& body) { return harness_.run(service_, body); }
  /// Returns the kUnchanged that asks about the key.
  std::string watch(const std::string& key) {
    const Answer answer = run(items_body(KvOp::kWatchKeys, {key}));
    EXPECT_EQ(answer.status, CommandStatus::kOk);
    return unchanged_body(answer.bytes, 1);
  }
  bool holds(const std::string& condition) { return run(condition) == kDone; }
  void tick(std::uint64_t now) {
    run(body_of({.op = KvOp::kTime, .first = static_cast<std::int64_t>(now)}));
  }
  void put_expiring(const std::string& key) {
    run(body_of({.op = KvOp::kPutTimed, .key = bytes(key), .last = 10}));
  }

  KvService service_{KvOptions{.limit_bytes = 100'000'000}};
  ServiceHarness harness_;
};

TEST_F(KvExactWatch, NoticesEveryWriteEvenIfTheValueComesBack) {
  for (const std::string& change :
       {put_body("k", "v"), key_body(KvOp::kRemove, "k"), items_body(KvOp::kMove, {"k", "other"}),
        body_of({.op = KvOp::kClear})}) {
    run(put_body("k", "v"));
    const std::string condition = watch("k");
    EXPECT_TRUE(holds(condition));
    run(change);
    EXPECT_FALSE(holds(condition));
    run(put_body("k", "v"));
    watch("k");
    EXPECT_FALSE(holds(condition));
  }
  EXPECT_TRUE(hashes_agree(service_));
}

TEST_F(KvExactWatch, IgnoresOtherKeysAndWritesThatDoNothing) {
  run(put_body("k", "v"));
  const std::string present = watch("k");
  const std::string absent = watch("absent");
  for (int i = 0; i < 100'000; ++i) run(put_body(std::to_string(i), "v"));
  run(put_body("k", "w", kNotExists));
  run(key_body(KvOp::kRemove, "absent"));
  watch("k");
  EXPECT_TRUE(holds(present));
  run(body_of({.op = KvOp::kClear}));
  EXPECT_TRUE(holds(absent));
}

TEST_F(KvExactWatch, ExpiryIsAChangeButRemovingTheExpiredEntryIsNot) {
  ASSERT_TRUE(service_.hold({}));
  // A tick sweeps only a part of a class with this many entries.
  for (int i = 0; i < 1'000; ++i) put_expiring("{tag}" + std::to_string(i));
  for (int i = 0; i < 10; ++i) {
    const std::string key = "{tag}" + std::to_string(i);
    const std::string before = watch(key);
    if (i == 0) tick(20);
    EXPECT_EQ(holds(before), i != 0);
    const std::string after = watch(key);
    run(items_body(KvOp::kRemoveMany, {key}));
    EXPECT_TRUE(holds(after));
  }
}

TEST_F(KvExactWatch, ARegistrationLastsForOneToTwoPeriods) {
  tick(KvWatchTable::kPeriodMs - 1);
  const std::string forgotten = watch("a");
  const std::string renewed = watch("b");
  tick(2 * KvWatchTable::kPeriodMs - 1);
  EXPECT_TRUE(holds(forgotten));
  watch("b");
  tick(2 * KvWatchTable::kPeriodMs);
  EXPECT_TRUE(holds(renewed));
  EXPECT_FALSE(holds(forgotten));
  watch("a");
  EXPECT_FALSE(holds(forgotten)) << "writes in between were not counted";
  EXPECT_TRUE(hashes_agree(service_));
}

TEST_F(KvExactWatch, AFullTableDropsTheHalfThatWasWatchedLeastRecently) {
  ASSERT_TRUE(service_.hold({}));
  std::vector<std::string> conditions;
  for (std::uint32_t i = 0; i < KvWatchTable::kCapacity; ++i) {
    conditions.push_back(watch("{tag}" + std::to_string(i)));
  }
  watch("{tag}0");
  EXPECT_TRUE(holds(conditions[1]));
  EXPECT_TRUE(holds(watch("{tag}new")));
  EXPECT_TRUE(hashes_agree(service_));
  ASSERT_TRUE(service_.on_segments_installed().ok());
  for (std::uint32_t i = 0; i < KvWatchTable::kCapacity; ++i) {
    ASSERT_EQ(holds(conditions[i]), i == 0 || i > KvWatchTable::kCapacity / 2) << i;
  }
}

TEST_F(KvExactWatch, WorksInAFullStore) {
  service_.set_limit(0);
  ASSERT_EQ(run(put_body("k", "v")).status, CommandStatus::kNoSpace);
  EXPECT_TRUE(holds(watch("k")));
}

TEST_F(KvExactWatch, RegistersNothingIfTheReplyIsTooLarge) {
  const std::vector<std::string> keys(2'048, "8 bytes.");  // each takes 32 bytes of the reply
  std::vector<std::string> too_long = keys;
  too_long.back() += "!";
  EXPECT_EQ(run(items_body(KvOp::kWatchKeys, too_long)).status, CommandStatus::kTooLarge);
  EXPECT_EQ(service_.segments().count(), 0u);
  EXPECT_EQ(run(items_body(KvOp::kWatchKeys, keys)).bytes.size(), 64 * 1024u);
}

TEST_F(KvExactWatch, DamagedOrRepeatedTablesAreRefused) {
  watch("k");
  const std::string table = text(service_.segments().bytes(SegmentId{0}));
  const auto accepted = [this](const std::vector<std::string>& segments) {
    service_.segments().clear();
    for (const std::string& each : segments) service_.segments().install(bytes(each));
    return service_.on_segments_installed().ok();
  };
  EXPECT_TRUE(accepted({table}));
  EXPECT_FALSE(accepted({table, table}));
  // The count, a reserved byte, and the key's class, stamp, renewal and age.
  for (const std::size_t offset : {68, 100, 135, 136, 144, 156}) {
    std::string damaged = table;
    damaged[offset] ^= 2;
    EXPECT_FALSE(accepted({damaged})) << offset;
  }
}

}  // namespace
}  // namespace annulus::statemachine::kv
