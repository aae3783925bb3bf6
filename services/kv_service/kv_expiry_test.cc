// Entries that end by the ordered clock.
#include <gtest/gtest.h>

#include <map>
#include <random>
#include <string>
#include <vector>

#include "services/kv/kv_bodies.h"
#include "services/kv_service/kv_service.h"
#include "statemachine/service_harness.h"

namespace annulus::statemachine::kv {
namespace {

constexpr std::int64_t kStart = 1'700'000'000'000;

std::string time_body(std::int64_t now) { return body_of({.op = KvOp::kTime, .first = now}); }
std::string timed_body(KvOp op, const std::string& key, std::int64_t last, std::uint8_t flags = 0,
                       const std::string& value = "", std::int64_t sent = 0) {
  return body_of({.op = op,
                  .flags = flags,
                  .key = bytes(key),
                  .value = bytes(value),
                  .first = sent,
                  .last = last});
}

class KvExpiryTest : public testing::Test {
 protected:
  KvExpiryTest() { set_time(kStart); }

  Answer run(const std::string& body) { return harness_.run(service_, body); }
  std::int64_t set_time(std::int64_t now) {
    const Answer answer = run(time_body(now));
    return decode_integer(bytes(answer.bytes));
  }
  void put(const std::string& key, const std::string& value, std::int64_t last,
           std::uint8_t flags = 0) {
    EXPECT_EQ(run(timed_body(KvOp::kPutTimed, key, last, flags, value)).status, CommandStatus::kOk);
  }
  std::string get(const std::string& key) {
    const Answer answer = run(key_body(KvOp::kRead, key));
    return answer.status == CommandStatus::kOk ? answer.bytes : "(none)";
  }
  /// Ms that are left; -1: it does not end; -2: it is absent.
  std::int64_t left(const std::string& key) {
    const Answer answer = run(key_body(KvOp::kExpiry, key));
    if (answer.status != CommandStatus::kOk) return -2;
    const auto expiry = decode_as<KvExpiry>(bytes(answer.bytes));
    return expiry.at == 0 ? -1 : static_cast<std::int64_t>(expiry.left.get());
  }
  std::string count() { return run(body_of({.op = KvOp::kCount})).bytes; }

  KvService service_{KvOptions{.limit_bytes = std::uint64_t{1} << 30}};
  ServiceHarness harness_{kReplyBytesMax};
};

TEST_F(KvExpiryTest, TheClockNeverGoesBack) {
  EXPECT_EQ(set_time(kStart - 5), kStart);
  put("k", "v", 10);
  EXPECT_EQ(set_time(kStart + 10), kStart + 10);
  EXPECT_EQ(set_time(kStart), kStart + 10);
  EXPECT_EQ(get("k"), "(none)");
  EXPECT_EQ(run(body_of({.op = KvOp::kClear})), kDone);
  EXPECT_EQ(set_time(1), kStart + 10);
  EXPECT_EQ(run(time_body(-1)).status, CommandStatus::kMalformed);
  EXPECT_TRUE(hashes_agree(service_));
}

TEST_F(KvExpiryTest, AnExpiredKeyCountsOnceHoweverItIsRemoved) {
  for (const char* key : {"same size", "resized", "swept", "prolonged"}) put(key, "v", 10);
  put("prolonged", "v", 1'000);
  run(body_of({.op = KvOp::kTime, .flags = kNoSweep, .first = kStart + 10}));
  put("same size", "w", 1'000);
  put("resized", std::string(100, 'w'), 1'000);
  run(key_body(KvOp::kRemove, "prolonged"));
  set_time(kStart + 20);

  const std::string question = body_of({.op = KvOp::kStatus, .flags = kRemovalsFlag});
  EXPECT_EQ(run(question).status, CommandStatus::kMalformed) << "the reply to a write is stored";
  CommandHeader header{};
  header.flags = kReadOnly;
  const Command command{&header, bytes(question)};
  std::vector<std::byte> memory(kReplyBytesLeast);
  std::vector<Replies::Entry> entries(1);
  Replies replies(memory, entries, kReplyBytesLeast);
  service_.execute({&command, 1}, replies);
  EXPECT_EQ(decode_as<KvRemovals>(replies.bytes(entries[0])).expired.get(), 3U);
}

TEST_F(KvExpiryTest, AnEntryEndsWhenTheClockComesToIt) {
  put("k", "v", 100);
  EXPECT_EQ(left("k"), 100);
  set_time(kStart + 99);
  EXPECT_EQ(get("k"), "v");
  EXPECT_EQ(left("k"), 1);
  set_time(kStart + 100);
  EXPECT_EQ(get("k"), "(none)");
  EXPECT_EQ(left("k"), -2);
  EXPECT_EQ(count(), integer(0));
  EXPECT_TRUE(all_sound(service_));
}

// As seen by a service that has not swept: its clock came with the state.
TEST_F(KvExpiryTest, WhatHasEndedIsAbsentToEveryCommand) {
  const std::vector<std::pair<std::string, Answer>> cases = {
      {key_body(KvOp::kRead, "k"), kAbsent},
      {key_body(KvOp::kRemove, "k"), kAbsent},
      {key_body(KvOp::kReadAndRemove, "k"), kAbsent},
      {key_body(KvOp::kLength, "k"), {CommandStatus::kOk, integer(0)}},
      {items_body(KvOp::kExist, {"k"}), {CommandStatus::kOk, integer(0)}},
      {items_body(KvOp::kRemoveMany, {"k"}), {CommandStatus::kOk, integer(0)}},
      {items_body(KvOp::kPutMany, {"k", "w"}, kNotExists), kDone},
      {put_body("k", "w", kNotExists), kDone},
      {put_body("k", "w", kExists), kAbsent},
      {timed_body(KvOp::kExpire, "k", 5), kAbsent},
      {timed_body(KvOp::kReadAndExpire, "k", 5), kAbsent},
      {body_of({.op = KvOp::kAppend, .key = bytes("k"), .value = bytes("w")}),
       {CommandStatus::kOk, integer(1)}},
      {body_of({.op = KvOp::kIncrement, .key = bytes("k"), .first = 2}),
       {CommandStatus::kOk, integer(2)}},
      {body_of({.op = KvOp::kWriteRange, .key = bytes("k"), .value = bytes("w"), .first = 1}),
       {CommandStatus::kOk, integer(2)}}};
  for (const auto& [body, wanted] : cases) {
    KvTable table(1, 1u << 20);
    KvTable::Owner owner;
    table.advance(kStart);
    ASSERT_TRUE(table.store(owner, table.locate(KvTable::hash_of(bytes("k"))), bytes("k"),
                            bytes("7"), kStart));
    KvService service(KvOptions{.limit_bytes = 1u << 20});
    for (std::uint32_t i = 0; i < table.segments().id_end(); ++i) {
      ASSERT_TRUE(service.segments().install(table.segments().bytes(SegmentId{i})));
    }
    ASSERT_TRUE(service.on_segments_installed().ok());
    EXPECT_EQ(harness_.run(service, body), wanted) << static_cast<int>(body[0]);
    EXPECT_TRUE(hashes_agree(service));
    EXPECT_TRUE(all_sound(service));
  }
}

TEST_F(KvExpiryTest, CountsFromTheSendersTimeIfThatIsLater) {
  run(timed_body(KvOp::kPutTimed, "k", 100, 0, "v", kStart + 7));
  EXPECT_EQ(left("k"), 107);
  run(timed_body(KvOp::kPutTimed, "k", 100, 0, "v", kStart - 7));
  EXPECT_EQ(left("k"), 100);
  run(timed_body(KvOp::kExpire, "k", kStart + 8, kAbsolute, "", kStart + 9));
  EXPECT_EQ(get("k"), "(none)") << "past for its sender";
  run(timed_body(KvOp::kPutTimed, "k", INT64_MAX, 0, "v"));
  EXPECT_EQ(left("k"), kTimeMax - kStart);
}

TEST_F(KvExpiryTest, WritesClearTheEndAndChangesKeepIt) {
  put("k", "1", 100);
  EXPECT_EQ(run(put_body("k", "1")), kDone);
  EXPECT_EQ(left("k"), -1);
  put("k", "1", 100);
  run(items_body(KvOp::kPutMany, {"k", "1"}));
  EXPECT_EQ(left("k"), -1);
  put("k", "1", 100);
  run(body_of({.op = KvOp::kIncrement, .key = bytes("k"), .first = 1}));
  run(body_of({.op = KvOp::kAppend, .key = bytes("k"), .value = bytes("tail")}));
  run(body_of({.op = KvOp::kWriteRange, .key = bytes("k"), .value = bytes("x"), .first = 60'000}));
  EXPECT_EQ(left("k"), 100);
  run(timed_body(KvOp::kPutTimed, "k", 0, kKeepExpiry, "v"));
  EXPECT_EQ(left("k"), 100);
  EXPECT_EQ(get("k"), "v");
  run(timed_body(KvOp::kPutTimed, "new", 0, kKeepExpiry, "v"));
  EXPECT_EQ(left("new"), -1);
  for (const std::uint8_t flags : {std::uint8_t{0}, std::uint8_t{kForever}}) {
    run(body_of({.op = KvOp::kCompareAndSet,
                 .flags = flags,
                 .key = bytes("k"),
                 .value = bytes("v"),
                 .expected = bytes("v")}));
    EXPECT_EQ(left("k"), flags == 0 ? 100 : -1);
  }
  EXPECT_TRUE(all_sound(service_));
}

TEST_F(KvExpiryTest, ConditionsOfExpire) {
  const auto expire = [this](std::int64_t last, int flags) {
    return run(timed_body(KvOp::kExpire, "k", last, static_cast<std::uint8_t>(flags))).status;
  };
  constexpr auto kRefused = CommandStatus::kRefused;
  constexpr auto kOk = CommandStatus::kOk;
  EXPECT_EQ(expire(5, 0), CommandStatus::kNotFound);
  run(put_body("k", std::string(120'000, 'v')));
  EXPECT_EQ(expire(5, kExists), kRefused);
  EXPECT_EQ(expire(5, kLater), kRefused) << "nothing is later than never";
  EXPECT_EQ(expire(50, kSooner), kOk);
  EXPECT_EQ(expire(5, kNotExists), kRefused);
  EXPECT_EQ(expire(50, kLater), kRefused);
  EXPECT_EQ(expire(50, kSooner), kRefused);
  EXPECT_EQ(expire(60, kLater | kExists), kOk);
  EXPECT_EQ(expire(50, kLater | kSooner), CommandStatus::kMalformed);
  EXPECT_EQ(expire(0, kAbsolute | kExists), kOk);
  EXPECT_EQ(left("k"), -1);
  EXPECT_EQ(expire(0, kAbsolute | kExists), kRefused) << "it did not end";
  EXPECT_EQ(get("k"), std::string(120'000, 'v'));
  EXPECT_EQ(expire(-1, 0), kOk);
  EXPECT_EQ(get("k"), "(none)");
}

TEST_F(KvExpiryTest, ReadsAndSaysWhenItEnds) {
  const std::string value(60'000, 'v');
  run(put_body("k", value));
  EXPECT_EQ(run(timed_body(KvOp::kReadAndExpire, "k", 70)).bytes, value);
  EXPECT_EQ(left("k"), 70);
  EXPECT_EQ(run(timed_body(KvOp::kReadAndExpire, "k", 0, kAbsolute)).bytes, value);
  EXPECT_EQ(left("k"), -1);
  EXPECT_EQ(run(timed_body(KvOp::kReadAndExpire, "k", 1, kAbsolute)).bytes, value);
  EXPECT_EQ(get("k"), "(none)");
}

TEST_F(KvExpiryTest, GivesBackOrProlongsALockThatIsStillHeld) {
  const auto lock = [this](KvOp op, const std::string& token, std::int64_t last = 0,
                           std::uint8_t flags = 0) {
    return run(body_of({.op = op,
                        .flags = flags,
                        .key = bytes("k"),
                        .expected = bytes(token),
                        .last = last}))
        .status;
  };
  constexpr auto kRefused = CommandStatus::kRefused;
  EXPECT_EQ(lock(KvOp::kCompareAndRemove, "mine"), CommandStatus::kNotFound);
  put("k", "mine", 100);
  EXPECT_EQ(lock(KvOp::kCompareAndExpire, "other", 5), kRefused);
  EXPECT_EQ(lock(KvOp::kCompareAndExpire, "mine", 50), CommandStatus::kOk);
  EXPECT_EQ(left("k"), 50);
  EXPECT_EQ(lock(KvOp::kCompareAndExpire, "mine", 20, kProlong), CommandStatus::kOk);
  EXPECT_EQ(left("k"), 70);
  EXPECT_EQ(lock(KvOp::kCompareAndRemove, "other"), kRefused);
  EXPECT_EQ(lock(KvOp::kCompareAndRemove, "mine"), CommandStatus::kOk);
  EXPECT_EQ(left("k"), -2);
  run(put_body("k", "mine"));
  EXPECT_EQ(lock(KvOp::kCompareAndExpire, "mine", 20, kProlong), kRefused) << "it does not end";
}

TEST_F(KvExpiryTest, AStateWithoutAClockOpens) {
  KvService old(KvOptions{.limit_bytes = 1u << 20});
  harness_.run(old, put_body("k", "v"));
  ASSERT_TRUE(old.on_segments_installed().ok());
  EXPECT_EQ(harness_.run(old, key_body(KvOp::kRead, "k")).bytes, "v");
}

// Keys that nobody touches again: more than one advance of the clock looks at.
TEST_F(KvExpiryTest, WhatHasEndedIsSweptOut) {
  const std::uint64_t room = service_.room();
  std::vector<std::string> bodies;
  for (int i = 0; i < 20'000; ++i) {
    bodies.push_back(timed_body(KvOp::kPutTimed, std::to_string(i), 1 + i % 2 * 1'000, 0,
                                std::string(i % 100 == 0 ? 90'000 : 3'000, 'v')));
    if (bodies.size() < 500) continue;
    harness_.run_all(service_, bodies);
    bodies.clear();
  }
  const std::uint32_t segments = service_.segments().count();
  int advances = 0;
  for (; count() != integer(10'000) && advances < 50; ++advances) set_time(kStart + 1);
  EXPECT_GT(advances, 1) << "one advance is to take little time";
  EXPECT_LT(advances, 30);
  EXPECT_TRUE(hashes_agree(service_));
  EXPECT_TRUE(all_sound(service_));
  for (advances = 0; count() != integer(0) && advances < 50; ++advances) set_time(kStart + 2'000);
  EXPECT_LT(advances, 30);
  EXPECT_EQ(service_.room(), room);
  EXPECT_LE(service_.segments().count(), kKeyClasses + 1);
  EXPECT_LT(service_.segments().count(), segments);
}

/// Installs the segments of one service in another, in some other order.
void copy_state(KvService& from, KvService& to) {
  ASSERT_TRUE(from.before_segments_copied().ok());
  to.segments().clear();
  SegmentStore& store = from.segments();
  for (std::uint32_t i = store.id_end(); i-- > 0;) {
    if (!store.live(SegmentId{i})) continue;
    ASSERT_TRUE(to.segments().install(store.bytes(SegmentId{i})));
  }
  ASSERT_TRUE(to.on_segments_installed().ok());
}

class KvExpiryRandom : public testing::TestWithParam<int> {};

// Against maps; and a second service, which now and then takes over the state of the first, stays
// the same as that, whatever its segments look like.
TEST_P(KvExpiryRandom, AgreesWithAnOracleAndWithCopies) {
  struct Value {
    std::string text;
    std::int64_t end = 0;
  };
  std::mt19937_64 random(static_cast<std::uint64_t>(GetParam()));
  const std::uint64_t keys = GetParam() % 2 == 0 ? 50 : 20'000;
  KvService service(KvOptions{.limit_bytes = std::uint64_t{1} << 30});
  KvService copy(KvOptions{.limit_bytes = std::uint64_t{1} << 30});
  ServiceHarness harness(kReplyBytesMax);
  std::map<std::string, Value> oracle;
  std::int64_t now = kStart;
  for (int round = 0; round < 400; ++round) {
    now += static_cast<std::int64_t>(random() % 50);
    std::vector<std::string> bodies = {time_body(now)};
    std::vector<Answer> wanted(1);
    for (int i = 0; i < 60; ++i) {
      const std::string key = std::to_string(random() % keys);
      const auto found = oracle.find(key);
      const bool present =
          found != oracle.end() && (found->second.end == 0 || found->second.end > now);
      const auto last = static_cast<std::int64_t>(1 + random() % 3'000);
      if (random() % 4 == 0) {
        bodies.push_back(key_body(KvOp::kRead, key));
        wanted.push_back(present ? Answer{CommandStatus::kOk, found->second.text} : kAbsent);
      } else if (random() % 4 == 0) {
        bodies.push_back(timed_body(KvOp::kExpire, key, last));
        wanted.push_back(present ? kDone : kAbsent);
        if (present) found->second.end = now + last;
      } else {
        const std::string value(random() % (random() % 50 == 0 ? 110'000 : 200), 'v');
        const bool ends = random() % 3 != 0;
        bodies.push_back(ends ? timed_body(KvOp::kPutTimed, key, last, 0, value)
                              : put_body(key, value));
        wanted.push_back(kDone);
        oracle[key] = {value, ends ? now + last : 0};
      }
    }
    std::vector<Answer> answers = harness.run_all(service, bodies);
    ASSERT_EQ(harness.run_all(copy, bodies), answers);
    wanted[0] = answers[0];
    ASSERT_EQ(answers, wanted) << "round " << round;
    std::vector<ContentHash> hashes(kKeyClasses);
    std::vector<ContentHash> of_copy(kKeyClasses);
    service.hashes(hashes);
    copy.hashes(of_copy);
    ASSERT_EQ(hashes, of_copy) << "round " << round;
    ASSERT_EQ(service.room(), copy.room());
    if (round % 100 != 99) continue;
    ASSERT_TRUE(hashes_agree(service));
    ASSERT_TRUE(all_sound(service));
    copy_state(service, copy);
  }
}
INSTANTIATE_TEST_SUITE_P(Seeds, KvExpiryRandom, testing::Range(1, 5));

}  // namespace
}  // namespace annulus::statemachine::kv
