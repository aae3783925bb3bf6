#include "services/kv/kv_bodies.h"
#include "services/redis/redis_harness.h"

namespace annulus::statemachine::kv::redis {
namespace {

/// The parameter says whether commands are translated on the replica, as in scripts.
class Translated : public testing::TestWithParam<bool> {
 protected:
  Translated() {
    if (GetParam()) redis.translate_on_replica();
  }
  RedisHarness redis;
};
INSTANTIATE_TEST_SUITE_P(InProxyAndOnReplica, Translated, testing::Bool());

TEST_P(Translated, StringsAreWrittenAndRead) {
  EXPECT_EQ(redis("SET a 1 NX GET"), "nil");
  EXPECT_EQ(redis("SET a 2 NX"), "nil");
  EXPECT_EQ(redis("SET a 2 NX XX"), "-ERR syntax error");
  EXPECT_EQ(redis("INCRBY a 41"), ":42");
  EXPECT_EQ(redis("APPEND a x"), ":3");
  EXPECT_EQ(redis("DECR a"), "-ERR value is not an integer or out of range");
  EXPECT_EQ(redis("MSET b 2 c 3"), "OK");
  EXPECT_EQ(redis("MSETNX c 4 d 5"), ":0");
  EXPECT_EQ(redis("HSET h f v"), ":1");
  EXPECT_EQ(redis("MGET a h d c"), "[42x nil nil 3]");
  EXPECT_EQ(redis("GET h"), "-" + std::string(kWrongTypeError));
  EXPECT_EQ(redis("SUBSTR a 1 -1"), "2x");
  EXPECT_EQ(redis("SETRANGE a 536870912 x"),
            "-ERR string exceeds maximum allowed size (proto-max-bulk-len)");
  EXPECT_EQ(redis("DEL a b c d h"), ":4");
  EXPECT_EQ(redis.service().used_bytes(), 0U);
}

TEST_P(Translated, KeysOfAnyTypeExpire) {
  redis.set_time(1'000'000);
  redis("SET s v PX 500");
  redis("HSET h f v");
  EXPECT_EQ(redis("EXPIRE h 2 XX"), ":0");
  EXPECT_EQ(redis("EXPIRE h 2"), ":1");
  EXPECT_EQ(redis("PEXPIRETIME h"), ":1002000");
  redis.set_time(1'000'500);
  EXPECT_EQ(redis("TTL s"), ":-2");
  EXPECT_EQ(redis("PTTL h"), ":1500");
  EXPECT_EQ(redis("PERSIST h"), ":1");
  EXPECT_EQ(redis("TTL h"), ":-1");
}

TEST_P(Translated, DatabasesAndTheEmptyKeyAreApart) {
  const std::string looks_marked = std::string(kSpaceMark) + "\1k";
  for (const std::uint8_t database : {0, 1, 15}) {
    redis.head().database = database;
    const std::string value = std::to_string(database);
    EXPECT_EQ(redis("DBSIZE"), ":0");
    EXPECT_EQ(redis("RANDOMKEY"), "nil");
    EXPECT_EQ(redis.run({"MSET", "", value, "k", value, looks_marked, "m"}), "OK");
    redis("HSET h f v");
  }
  redis.head().database = 1;
  EXPECT_EQ(redis.run({"MGET", "", "k", looks_marked}), "[1 1 m]");
  EXPECT_EQ(redis("KEYS k*"), "[k]");
  EXPECT_EQ(redis("SCAN 0 TYPE hash"), "[0 [h]]");
  EXPECT_EQ(redis("SCAN 0 TYPE nonsense"), "[0 []]");
  EXPECT_EQ(redis("DBSIZE"), ":4");
  EXPECT_EQ(redis("FLUSHDB"), "OK");
  EXPECT_EQ(redis("DBSIZE"), ":0");
  redis.head().database = 0;
  EXPECT_EQ(redis("KEYS ??*"), "[" + looks_marked + "]");
  EXPECT_EQ(redis("DBSIZE"), ":4");
  EXPECT_EQ(redis("FLUSHALL"), "OK");
  EXPECT_EQ(redis.service().used_bytes(), 0U);
}

TEST(NativeRunner, RefusesWritesAtTheLimitButStillSetsExpiryTimes) {
  RedisHarness redis(10'000);
  redis.translate_on_replica();
  EXPECT_EQ(redis.run({"SET", "a", std::string(9'000, 'v')}), "OK");
  EXPECT_EQ(redis.run({"MSET", "b", "v", "c", std::string(2'000, 'v')}), "(no_space)");
  redis.service().set_limit(9'000);
  EXPECT_EQ(redis("EXPIRE a 10"), ":1");
  EXPECT_EQ(redis("EXISTS a b c"), ":1");
}

TEST(Strings, FloatsAreAddedAsLongDoubles) {
  RedisHarness redis;
  redis("SET f 10.5 EX 100");
  EXPECT_EQ(redis("INCRBYFLOAT f 0.1"), "10.6");
  EXPECT_EQ(redis("TTL f"), ":100");
  EXPECT_EQ(redis("INCRBYFLOAT f inf"), "-ERR increment would produce NaN or Infinity");
  EXPECT_EQ(redis("INCRBYFLOAT huge 1e4000").size(), 4'000U);
}

TEST(Strings, TheLongestCommonSubsequenceHasItsRuns) {
  RedisHarness redis;
  redis("MSET a replicated b complicate");
  EXPECT_EQ(redis("LCS a b"), "plicate");
  redis("MSET a abXcdeYf b abcdeZf");
  EXPECT_EQ(redis("LCS a b IDX MINMATCHLEN 2 WITHMATCHLEN"),
            "[matches [[[:3 :5] [:2 :4] :3] [[:0 :1] [:0 :1] :2]] len :6]");
  EXPECT_EQ(redis("LCS a absent LEN"), ":0");
  redis("SETRANGE long 20000 x");
  EXPECT_EQ(redis("LCS long long").substr(0, 24), "-ERR Insufficient memory");
}

TEST(Bits, AreFoundAndCombinedInLongValues) {
  RedisHarness redis;
  redis("SETBIT a 900001 1");
  EXPECT_EQ(redis("BITPOS a 1"), ":900001");
  EXPECT_EQ(redis("BITPOS a 1 0 900000 BIT"), ":-1");
  EXPECT_EQ(redis("BITOP NOT b a"), ":112501");
  EXPECT_EQ(redis("BITPOS b 0"), ":900001");
  EXPECT_EQ(redis("BITOP OR b a b absent"), ":112501");
  EXPECT_EQ(redis("BITPOS b 0"), ":900008");
  EXPECT_EQ(redis("BITPOS b 0 0 -1"), ":-1");
  EXPECT_EQ(redis("BITOP AND b absent"), ":0");
  EXPECT_EQ(redis("EXISTS b"), ":0");
}

TEST(Bits, FieldsWrapSaturateOrFail) {
  RedisHarness redis;
  EXPECT_EQ(redis("BITFIELD f SET i8 #100000 127 INCRBY i8 #100000 1 GET u1 0"), "[:0 :-128 :0]");
  EXPECT_EQ(redis("BITFIELD f OVERFLOW SAT INCRBY i64 3 -9223372036854775808 INCRBY i64 3 -1"),
            "[:-9223372036854775808 :-9223372036854775808]");
  EXPECT_EQ(redis("BITFIELD f OVERFLOW FAIL INCRBY u2 2 3 GET u8 800000"), "[nil :128]");
  EXPECT_EQ(redis("BITFIELD_RO f SET u1 0 1"), "-ERR BITFIELD_RO only supports the GET subcommand");
  EXPECT_EQ(redis("BITFIELD f SET u8 #9223372036854775807 1"),
            "-ERR bit offset is not an integer or out of range");
  EXPECT_EQ(redis("BITFIELD f SET u8 4000000000 1").substr(0, 23), "-ERR value is too large");
}

/// Counts the segments that a checkpoint would have to copy because a command changes them.
class ChangedSegments final : private SegmentCopier {
 public:
  explicit ChangedSegments(SegmentStore& segments) : segments_(segments) {
    for (std::uint32_t id = 0; id < segments.id_end(); ++id) {
      if (segments.live(SegmentId{id})) segments.protect(SegmentId{id}, *this);
    }
  }
  ~ChangedSegments() { cancel(); }
  int count() const { return count_; }

 private:
  void copy_now(SegmentId id) override {
    ++count_;
    segments_.unprotect(id);
  }
  void cancel() override {
    for (std::uint32_t id = 0; id < segments_.id_end(); ++id) segments_.unprotect(SegmentId{id});
  }

  SegmentStore& segments_;
  int count_ = 0;
};

/// The parameter says whether commands are called by a script, whose effects are stored.
class LongValue : public testing::TestWithParam<bool> {
 protected:
  LongValue() { redis.run({"SET", "k", value}); }

  /// Checks that the command makes one small change.
  std::string edit(const std::string& line) {
    const std::uint64_t changes = changes_of_key();
    const std::uint64_t effect_bytes = redis.effect_bytes();
    const ChangedSegments changed(redis.service().segments());
    const std::string script = "EVAL return(redis.call(unpack(ARGV))) 0 ";
    std::string reply = redis(GetParam() ? script + line : line);
    // They hold the watch table, the entry, and up to three pieces.
    EXPECT_LE(changed.count(), 5) << line;
    EXPECT_LT(redis.effect_bytes() - effect_bytes, 500U) << line;
    EXPECT_EQ(changes_of_key(), changes + 1) << line;
    return reply;
  }
  std::uint64_t changes_of_key() {
    const std::string answer = redis.run_body(items_body(KvOp::kWatchKeys, {"k"})).bytes;
    return decode_as<KvVersion>(as_bytes(answer).last(sizeof(KvVersion))).changes / 2;
  }

  std::string value = std::string(60 * kPieceBytes + 100, 'a');
  RedisHarness redis{256U << 20U, 4U << 20U};
};
INSTANTIATE_TEST_SUITE_P(AloneAndInScript, LongValue, testing::Bool());

TEST_P(LongValue, ASmallChangeCopiesAndStoresLittle) {
  for (const std::size_t offset : {0U, kPieceBytes - 1, 60 * kPieceBytes - 1}) {
    EXPECT_EQ(edit("SETRANGE k " + std::to_string(offset) + " xy"), ":3072100");
    value.replace(offset, 2, "xy");
  }
  EXPECT_EQ(edit("SETBIT k 22 1"), ":0");
  value[2] = 'c';
  EXPECT_EQ(edit("APPEND k end"), ":3072103");
  value += "end";
  EXPECT_EQ(edit("BITFIELD k SET u8 #3072104 122 INCRBY u8 #5 1 SET u8 #1500000 48 GET u8 #5"),
            "[:0 :98 :97 :98]");
  value.append({'\0', 'z'});
  value[5] = 'b';
  value[1'500'000] = '0';
  EXPECT_EQ(edit("EXPIRE k 100"), ":1");
  EXPECT_EQ(edit("PERSIST k"), ":1");
  EXPECT_TRUE(edit("GETEX k EX 50") == value);
  EXPECT_EQ(redis("TTL k"), ":50");
}

TEST(Bits, AResultThatDoesNotFitLeavesTheDestinationAlone) {
  RedisHarness redis(100'000);
  ASSERT_EQ(redis("SETRANGE a 60000 x"), ":60001");
  redis("SET b old");
  EXPECT_EQ(redis("BITOP NOT b a"), "(no_space)");
  EXPECT_EQ(redis("STRLEN b"), ":3");
}

}  // namespace
}  // namespace annulus::statemachine::kv::redis
