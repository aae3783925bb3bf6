// Commands about keys, numbers and bits that Redis has beside the ordinary ones.
#include <gtest/gtest.h>

#include <algorithm>
#include <random>
#include <set>
#include <string>
#include <vector>

#include "services/kv/kv_bodies.h"
#include "services/kv/kv_glob.h"
#include "services/kv/table/kv_scan.h"
#include "services/kv_service/kv_service.h"
#include "services/native/kv_decimal.h"
#include "statemachine/service_harness.h"

namespace annulus::statemachine::kv {
namespace {

constexpr Answer kRefusedAnswer(CommandStatus status) { return {status, ""}; }

class KvKeysTest : public testing::Test {
 protected:
  Answer run(const std::string& body) { return harness_.run(service_, body); }
  std::string get(const std::string& key) {
    const Answer answer = run(key_body(KvOp::kRead, key));
    return answer.status == CommandStatus::kOk ? answer.bytes : "(none)";
  }
  static std::string scan_body(std::uint64_t from, std::int64_t count,
                               const std::string& pattern = "", std::uint8_t flags = 0) {
    return body_of({.op = KvOp::kScan,
                    .flags = flags,
                    .value = bytes(pattern),
                    .first = static_cast<std::int64_t>(from),
                    .last = count});
  }
  /// One step of a scan; returns where to go on.
  std::uint64_t scan(std::uint64_t from, std::int64_t count, const std::string& pattern,
                     std::vector<std::string>& found) {
    const Answer answer = run(scan_body(from, count, pattern));
    EXPECT_EQ(answer.status, CommandStatus::kOk);
    KeysReply keys(bytes(answer.bytes));
    for (Bytes key; keys.next(key);) found.push_back(text(key));
    return keys.next();
  }
  std::vector<std::string> scan_all(std::int64_t count, const std::string& pattern = "") {
    std::vector<std::string> found;
    for (std::uint64_t at = scan(0, count, pattern, found); at != 0;) {
      at = scan(at, count, pattern, found);
    }
    std::sort(found.begin(), found.end());
    return found;
  }

  KvService service_{KvOptions{.limit_bytes = std::uint64_t{1} << 30}};
  ServiceHarness harness_{kReplyBytesMax};
};

TEST_F(KvKeysTest, AScanReturnsWhatIsThereAllTheTimeOnce) {
  std::mt19937_64 random(5);
  std::set<std::string> stay;
  for (int i = 0; i < 30'000; ++i) {
    const std::string key = std::to_string(i) + (i % 2 == 0 ? "stays" : "");
    run(put_body(key, std::string(random() % 100, 'v')));
    if (i % 2 == 0) stay.insert(key);
  }
  for (const std::int64_t count : {10, 500}) {
    std::vector<std::string> found;
    std::uint64_t at = 0;
    do {
      at = scan(at, count, "", found);
      // Segments split and merge meanwhile.
      for (int i = 0; i < count / 5; ++i) {
        const std::string key = std::to_string(random() % 60'000);
        run(random() % 2 == 0 ? key_body(KvOp::kRemove, key)
                              : put_body(key, std::string(900, 'w')));
      }
    } while (at != 0);
    std::multiset<std::string> kept;
    for (const std::string& key : found) {
      if (key.ends_with("stays")) kept.insert(key);
    }
    EXPECT_TRUE(std::ranges::equal(kept, stay)) << count;
  }
}

TEST_F(KvKeysTest, ScansByPatternAndLeavesOutWhatHasEnded) {
  run(body_of({.op = KvOp::kTime, .first = 1'000}));
  for (int i = 0; i < 200; ++i) run(put_body("a" + std::to_string(i), ""));
  run(body_of({.op = KvOp::kPutTimed, .key = bytes("ab"), .last = 5}));
  EXPECT_EQ(scan_all(10).size(), 201u);
  EXPECT_EQ(scan_all(10, "a1?"), scan_all(1'000, "a1?"));
  EXPECT_EQ(scan_all(10, "a1?").size(), 10u);
  EXPECT_EQ(scan_all(1, "ab"), std::vector<std::string>{"ab"});
  run(body_of({.op = KvOp::kTime, .first = 1'005}));
  EXPECT_TRUE(scan_all(1, "ab").empty());
  EXPECT_EQ(run(scan_body(INT64_MAX, 10)).bytes, integer(0));
}

TEST_F(KvKeysTest, AllKeysFitOneReplyOrNoneAreAnswered) {
  for (int i = 0; i < 1'200; ++i) {
    run(put_body(std::to_string(10'000 + i) + std::string(1'000, 'k'), ""));
  }
  EXPECT_EQ(run(scan_body(0, kAllKeys)).status, CommandStatus::kTooLarge);
  EXPECT_EQ(run(scan_body(0, kAllKeys, "1100*")).status, CommandStatus::kOk);
  EXPECT_EQ(scan_all(1'000'000).size(), 1'200u);
}

TEST_F(KvKeysTest, AroundTheEndThereIsAlwaysAKey) {
  EXPECT_EQ(run(scan_body(1u << 30, 1, "", kAround)).bytes, integer(0));
  run(put_body("only", ""));
  for (const std::uint64_t from : {std::uint64_t{0}, kScanEnd / 2, kScanEnd - 1}) {
    const Answer answer = run(scan_body(from, 1, "", kAround));
    KeysReply keys(bytes(answer.bytes));
    Bytes key;
    ASSERT_TRUE(keys.next(key)) << from;
    EXPECT_EQ(text(key), "only");
  }
}

TEST_F(KvKeysTest, MovesAndCopiesWithTheirEnd) {
  run(body_of({.op = KvOp::kTime, .first = 1'000}));
  const std::string value(110'000, 'v');
  run(body_of({.op = KvOp::kPutTimed, .key = bytes("a"), .value = bytes(value), .last = 50}));
  EXPECT_EQ(run(items_body(KvOp::kMove, {"none", "b"})), kAbsent);
  EXPECT_EQ(run(items_body(KvOp::kMove, {"a", "a"})), kDone);
  EXPECT_EQ(run(items_body(KvOp::kMove, {"a", "b"})), kDone);
  EXPECT_EQ(get("a"), "(none)");
  EXPECT_EQ(run(items_body(KvOp::kCopy, {"b", "a"}, kNotExists)), kDone);
  EXPECT_EQ(run(items_body(KvOp::kCopy, {"b", "a"}, kNotExists)),
            kRefusedAnswer(CommandStatus::kRefused));
  EXPECT_EQ(run(items_body(KvOp::kMove, {"b", "a"}, kNotExists)),
            kRefusedAnswer(CommandStatus::kRefused));
  EXPECT_EQ(get("a"), value);
  EXPECT_EQ(get("b"), value);
  run(put_body("c", "short"));
  EXPECT_EQ(run(items_body(KvOp::kMove, {"c", "b"})), kDone);
  EXPECT_EQ(get("b"), "short");
  run(body_of({.op = KvOp::kTime, .first = 1'050}));
  EXPECT_EQ(get("a"), "(none)");
  EXPECT_EQ(get("b"), "short");
  EXPECT_EQ(run(items_body(KvOp::kMove, {"a", "b", "c"})).status, CommandStatus::kMalformed);
  EXPECT_TRUE(hashes_agree(service_));
  EXPECT_TRUE(all_sound(service_));
}

TEST_F(KvKeysTest, ARenameNeedsNoRoomAndACopyDoes) {
  KvService service(KvOptions{.limit_bytes = 250});
  harness_.run(service, put_body("a", std::string(150, 'v')));
  EXPECT_EQ(harness_.run(service, items_body(KvOp::kCopy, {"a", "b"})).status,
            CommandStatus::kNoSpace);
  EXPECT_EQ(harness_.run(service, items_body(KvOp::kMove, {"a", "b"})), kDone);
  EXPECT_EQ(harness_.run(service, items_body(KvOp::kMove, {"b", std::string(200, 'k')})).status,
            CommandStatus::kNoSpace);
  EXPECT_EQ(harness_.run(service, key_body(KvOp::kRead, "b")).bytes, std::string(150, 'v'));
}

class KvWatchTest : public KvKeysTest {
 protected:
  KvWatchTest() { count_until(1'000); }
  void count_until(std::int64_t now, std::uint8_t flags = kWatch) {
    run(body_of({.op = KvOp::kTime, .flags = flags, .first = now}));
  }
  std::string versions(const std::vector<std::string>& keys) {
    return run(items_body(KvOp::kVersions, keys)).bytes;
  }
  bool unchanged(const std::string& items, std::uint16_t count) {
    KvHead head{};
    head.op = static_cast<std::uint8_t>(KvOp::kUnchanged);
    head.wide = 1;
    head.extra = count;
    const Answer answer =
        run({std::string(reinterpret_cast<const char*>(&head), sizeof(head)) + items});
    EXPECT_TRUE(answer.status == CommandStatus::kOk || answer.status == CommandStatus::kRefused);
    return answer.status == CommandStatus::kOk;
  }
};

TEST_F(KvWatchTest, EveryChangeOfAKeyIsNoticed) {
  const std::vector<std::string> changes = {
      put_body("k", "v"),
      key_body(KvOp::kRemove, "k"),
      items_body(KvOp::kPutMany, {"k", "v"}),
      items_body(KvOp::kMove, {"k", "other"}),
      items_body(KvOp::kMove, {"other", "k"}),
      body_of({.op = KvOp::kIncrement, .key = bytes("k"), .first = 0}),
      body_of({.op = KvOp::kExpire, .key = bytes("k"), .last = 100}),
      body_of({.op = KvOp::kAppend, .key = bytes("k"), .value = bytes("x")}),
      body_of({.op = KvOp::kClear})};
  for (const std::string& change : changes) {
    run(put_body("k", "v"));
    run(put_body("other", "v"));
    const std::string before = versions({"k", "beside"});
    EXPECT_TRUE(unchanged(before, 2));
    run(put_body("elsewhere", "v"));
    run(key_body(KvOp::kRead, "k"));
    EXPECT_TRUE(unchanged(before, 2));
    run(change);
    run(put_body("k", "v"));
    EXPECT_FALSE(unchanged(before, 2)) << static_cast<int>(change[0]);
    EXPECT_TRUE(unchanged(versions({"k"}), 1));
  }
}

TEST_F(KvWatchTest, AnEndIsAChange) {
  run(body_of({.op = KvOp::kPutTimed, .key = bytes("k"), .last = 10}));
  const std::string before = versions({"k"});
  count_until(1'010);
  EXPECT_FALSE(unchanged(before, 1));
  const std::string gone = versions({"k"});
  EXPECT_TRUE(unchanged(gone, 1));
}

TEST_F(KvWatchTest, WhereNobodyCountedNothingIsSure) {
  const std::string before = versions({"k"});
  count_until(30'000, 0);
  EXPECT_TRUE(unchanged(before, 1));
  count_until(70'000, 0);
  EXPECT_FALSE(unchanged(before, 1));
  EXPECT_FALSE(unchanged(versions({"k"}), 1));
  count_until(70'000);
  EXPECT_FALSE(unchanged(before, 1));
  EXPECT_TRUE(unchanged(versions({"k"}), 1));
  EXPECT_TRUE(all_sound(service_));
  ASSERT_TRUE(service_.on_segments_installed().ok());
  EXPECT_TRUE(unchanged(versions({"k"}), 1));
}

TEST_F(KvKeysTest, Bits) {
  const auto bit = [this](KvOp op, std::int64_t at, std::int64_t to = 0) {
    return run(body_of({.op = op, .key = bytes("k"), .first = at, .last = to})).bytes;
  };
  EXPECT_EQ(bit(KvOp::kWriteBit, 7, 1), integer(0));
  EXPECT_EQ(bit(KvOp::kWriteBit, 7, 1), integer(1));
  EXPECT_EQ(get("k"), "\x01");
  EXPECT_EQ(bit(KvOp::kWriteBit, 16, 1), integer(0));
  EXPECT_EQ(get("k"), std::string("\x01\0\x80", 3));
  EXPECT_EQ(bit(KvOp::kReadBit, 16), integer(1));
  EXPECT_EQ(bit(KvOp::kReadBit, 17), integer(0));
  EXPECT_EQ(bit(KvOp::kReadBit, 1'000'000), integer(0));
  EXPECT_EQ(bit(KvOp::kWriteBit, 7, 0), integer(1));
  EXPECT_EQ(
      run(body_of({.op = KvOp::kWriteBit, .key = bytes("k"), .first = 8 * kValueBytesMax})).status,
      CommandStatus::kTooLarge);
  run(put_body("k", "foobar"));
  const auto count = [this](std::int64_t first, std::int64_t last, std::uint8_t flags = 0) {
    return run(body_of({.op = KvOp::kCountBits,
                        .flags = flags,
                        .key = bytes("k"),
                        .first = first,
                        .last = last}))
        .bytes;
  };
  EXPECT_EQ(count(0, -1), integer(26));
  EXPECT_EQ(count(1, 1), integer(6));
  EXPECT_EQ(count(5, 30, kBits), integer(17));
  EXPECT_EQ(count(9, 9, kBits), integer(1));
}

TEST_F(KvKeysTest, AddsDecimalNumbersExactly) {
  const auto add = [this](const std::string& summand) {
    return run(body_of({.op = KvOp::kAddDecimal, .key = bytes("k"), .value = bytes(summand)}));
  };
  const std::pair<const char*, const char*> steps[] = {
      {"10.50", "10.5"},
      {"0.1", "10.6"},
      {"-5", "5.6"},
      {"5.0e3", "5005.6"},
      {"-5005.6", "0"},
      {"0.1", "0.1"},
      {"0.2", "0.3"},
      {"-.3", "0"},
      {"-1e-17", "-0.00000000000000001"},
      {"1e-18", "-0.00000000000000001"},
      {"1e-17", "0"},
      {"99999999999999999999", "99999999999999999999"}};
  for (const auto& [summand, sum] : steps) EXPECT_EQ(add(summand).bytes, sum) << summand;
  EXPECT_EQ(decode_refusal(bytes(add("1").bytes)), KvRefusal::kOverflow);
  for (const char* bad : {"", "-", ".", "x", "1x", " 1", "1 ", "1e", "e5", "nan", "1e30", "--1"}) {
    EXPECT_EQ(decode_refusal(bytes(add(bad).bytes)), KvRefusal::kNotDecimal) << bad;
  }
  run(put_body("k", "text"));
  EXPECT_EQ(decode_refusal(bytes(add("1").bytes)), KvRefusal::kNotDecimal);
}

TEST(KvGlob, IsThatOfRedis) {
  const std::pair<const char*, const char*> match[] = {{"*", "a"},
                                                       {"a*", "a"},
                                                       {"*a", "banana"},
                                                       {"h?llo", "hello"},
                                                       {"h[ae]llo", "hallo"},
                                                       {"h[^e]llo", "hallo"},
                                                       {"h[a-b]llo", "hbllo"},
                                                       {"h[b-a]llo", "hallo"},
                                                       {"\\*", "*"},
                                                       {"a\\?c", "a?c"},
                                                       {"**b**", "abc"},
                                                       {"[\\]]", "]"},
                                                       {"a[bc", "ac"},
                                                       {"*a*b*c", "xaybzabc"}};
  const std::pair<const char*, const char*> differ[] = {
      {"", "a"},     {"a", ""},         {"a", "ab"},
      {"ab", "a"},   {"h?llo", "hllo"}, {"h[^e]llo", "hello"},
      {"\\*", "a"},  {"a\\?c", "abc"},  {"*a*b*c", "xaybza"},
      {"[a-c]", "d"}};
  for (const auto& [pattern, text] : match) EXPECT_TRUE(matches_glob(pattern, text)) << pattern;
  for (const auto& [pattern, text] : differ) EXPECT_FALSE(matches_glob(pattern, text)) << pattern;
  std::string pattern;
  for (int i = 0; i < 500; ++i) pattern += "*a";
  EXPECT_FALSE(matches_glob(pattern + "b", std::string(1'000, 'a'))) << "in no time";
}

}  // namespace
}  // namespace annulus::statemachine::kv
