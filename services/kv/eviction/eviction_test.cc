// Eviction on two replicas with three workers each. The tests take the part of the proxies.
// output_delivery_test.cc also runs it in every execution mode, and replays it from tails.
#include "services/kv/eviction/eviction_protocol.h"
#include "statemachine/conditional_group.h"
#include "tests/support/engine_fixture.h"
#include "tests/support/redis_body.h"

namespace annulus::statemachine {
namespace {

using kv::EvictionPolicy;
using kv::KvOp;

class EvictionTest : public EngineFixture {
 protected:
  static constexpr std::uint64_t kLimit = 1U << 20U;
  static constexpr std::int64_t kHour = 3'600'000;

  struct Survey {
    kv::SurveyHead head{};
    std::string victims;
    std::string uses;
  };

  EvictionTest()
      : EngineFixture({.workers = 3, .limit_bytes = kLimit, .is_upgraded = true}, true) {}

  TestCommand write(Bytes body, std::uint8_t service = kKv) {
    ++writes_;
    return {session_, writes_, std::move(body), service, 0, writes_ - (writes_ - 1) % 32};
  }
  CommandStatus run(const kv::KvRequest& request) {
    return status_of(write(to_bytes(kv::body_of(request))));
  }
  /// Only this replica executes the read.
  Answer ask(Replica& replica, Bytes body) {
    deliver(replica, DeliveryKind::kRead, {{0, 1, std::move(body), kKv, kReadOnly}}, ++sequence_);
    return replica.answer(sequence_);
  }

  void set_policy(EvictionPolicy policy) {
    rule_ = rule_.changed_to(policy, false);
    ASSERT_EQ(run({.op = KvOp::kSetEviction, .first = rule_.bits}), CommandStatus::kOk);
  }
  void wait(std::int64_t ms) { run({.op = KvOp::kTime, .first = now_ += ms}); }
  CommandStatus set(const std::string& key, std::int64_t ttl_ms = 0) {
    return run({.op = ttl_ms != 0 ? KvOp::kPutTimed : KvOp::kPut,
                .key = kv::bytes(key),
                .value = kv::bytes(value_),
                .last = ttl_ms});
  }
  /// About 250 keys fill the store.
  void fill(const std::string& prefix, int count, std::int64_t ttl_ms = 0) {
    for (int i = 0; i < count; ++i) {
      ASSERT_EQ(set(prefix + std::to_string(i), ttl_ms), CommandStatus::kOk) << prefix << i;
    }
  }
  std::int64_t left_of(const std::string& prefix, int count) {
    std::int64_t left = 0;
    for (int i = 0; i < count; ++i) {
      const Answer answer = ask(first_, kv_items(KvOp::kExist, {prefix + std::to_string(i)}));
      left += kv::decode_integer(kv::bytes(answer.bytes));
    }
    return left;
  }

  Survey survey(Replica& replica, std::int64_t waiting_bytes = 0) {
    const std::string bytes =
        ask(replica, to_bytes(kv::body_of({.op = KvOp::kSurvey, .first = waiting_bytes}))).bytes;
    const auto head = kv::decode_as<kv::SurveyHead>(kv::bytes(bytes).first(sizeof(kv::SurveyHead)));
    const std::size_t victim_bytes = head.victims * sizeof(kv::Victim);
    return {head, bytes.substr(sizeof head, victim_bytes),
            bytes.substr(sizeof head + victim_bytes)};
  }
  void order(const Survey& found) {
    ASSERT_EQ(run({.op = KvOp::kEvict,
                   .value = kv::bytes(found.victims),
                   .expected = kv::bytes(found.uses)}),
              CommandStatus::kOk);
  }

  /// Surveys until no victims are named.
  void evict_all_excess() {
    for (Survey found; (found = survey(first_)).head.victims != 0;) order(found);
  }
  /// One round of a proxy that takes part in exchanges. Returns the number of victims.
  std::uint32_t exchange_round(Replica& replica) {
    const std::string bytes =
        ask(replica, to_bytes(kv::body_of({.op = KvOp::kSurvey, .flags = kv::kWithExchange})))
            .bytes;
    kv::Bytes rest = kv::bytes(bytes);
    const auto take = [&rest](std::size_t size) {
      return std::exchange(rest, rest.subspan(size)).first(size);
    };
    const auto head = kv::decode_as<kv::SurveyHead>(take(sizeof(kv::SurveyHead)));
    const auto exchange = kv::decode_as<kv::ExchangeHead>(take(sizeof(kv::ExchangeHead)));
    if (exchange.wants_exchange != 0) run({.op = KvOp::kEvict, .flags = kv::kBeginExchange});
    EXPECT_EQ(run({.op = KvOp::kEvict,
                   .flags = kv::kHasPassedUses,
                   .expected = take(exchange.passed_uses * sizeof(kv::PassedUse))}),
              CommandStatus::kOk);
    const kv::Bytes victims = take(head.victims * sizeof(kv::Victim));
    run({.op = KvOp::kEvict, .value = victims, .expected = rest});
    return head.victims;
  }

  std::string value_ = std::string(4'096, 'v');
  kv::EvictionRule rule_;
  std::uint64_t writes_ = 0;
  std::int64_t now_ = 0;
};

TEST_F(EvictionTest, KeysThatAnotherReplicaReadsSurviveAndNoBatchIsExclusive) {
  for (const EvictionPolicy policy : {EvictionPolicy::kAllKeysLru, EvictionPolicy::kAllKeysLfu}) {
    set_policy(policy);
    fill("hot", 10);
    for (int round = 0; round < 60; ++round) {
      wait(100);
      for (int i = 0; i < 10; ++i) ask(second_, kv_body(KvOp::kRead, "hot" + std::to_string(i)));
      order(survey(second_));
      fill("cold" + std::to_string(writes_) + ":", 8);
      order(survey(first_));
    }
    EXPECT_EQ(left_of("hot", 10), 10) << name_of(policy);
  }
  EXPECT_GT(first_.kv().used_bytes(), kLimit / 10 * 9);
  EXPECT_EQ(first_.count(WorkerCounter::kExclusive), 0U);
  expect_same_state();
}

TEST_F(EvictionTest, AFewLargeColdKeysGoBeforeManySmallHotOnes) {
  set_policy(EvictionPolicy::kAllKeysLru);
  value_ = "v";
  for (int round = 0; round < 10; ++round) {
    decide({write(kv_body(KvOp::kWriteRange, "large" + std::to_string(round), "v", 200'000))});
    wait(100);
    fill("hot", 200);
    order(survey(first_));
    ASSERT_EQ(left_of("hot", 200), 200) << round;
  }
  EXPECT_EQ(left_of("large", 10), 4);
}

TEST_F(EvictionTest, AnOverdraftIsPaidWithColdKeys) {
  for (const EvictionPolicy policy : {EvictionPolicy::kAllKeysLru, EvictionPolicy::kVolatileLru}) {
    set_policy(policy);
    fill("cold", 200, kHour);
    wait(100);
    fill("hot", 30, kHour);
    for (const std::string key : {"big0", "big1", "big2", "big3"}) {
      ASSERT_EQ(status_of(write(kv_body(KvOp::kWriteRange, key, "v", 100'000))),
                CommandStatus::kOk);
    }
    evict_all_excess();
    EXPECT_EQ(left_of("hot", 30) + left_of("big", 4), 34) << name_of(policy);
    EXPECT_LE(first_.kv().used_bytes(), kLimit);
    expect_same_state();
    run({.op = KvOp::kClear});
  }
}

TEST_F(EvictionTest, WithoutSurveysTheOverdraftStaysBounded) {
  set_policy(EvictionPolicy::kAllKeysLru);
  fill("k", 700);
  EXPECT_LE(first_.kv().used_bytes(), 2 * kLimit);
  expect_same_state();
}

TEST_F(EvictionTest, ANewPolicyKnowsTheReadsThatAnyReplicaOfANearlyFullStoreHasServed) {
  fill("hot", 20);
  fill("cold", 225);
  wait(5'000);
  for (int i = 0; i < 20; ++i) ask(second_, kv_body(KvOp::kRead, "hot" + std::to_string(i)));
  EXPECT_EQ(ask(first_, redis_body({"object", "idletime", "cold224"})).bytes, ":0\r\n");
  wait(2'000);
  set_policy(EvictionPolicy::kAllKeysLru);
  EXPECT_EQ(exchange_round(first_) + exchange_round(second_), 0U) << "both wait for records";
  exchange_round(second_);
  EXPECT_EQ(ask(first_, redis_body({"object", "idletime", "hot0"})).bytes, ":2\r\n");
  wait(1'000);
  for (int round = 0; round < 15; ++round) {
    fill("new" + std::to_string(round) + ":", 10);
    EXPECT_GT(exchange_round(first_), 0U);
  }
  EXPECT_EQ(left_of("hot", 20), 20);
  expect_same_state();
}

TEST_F(EvictionTest, VolatileTtlTakesTheKeysThatExpireFirst) {
  set_policy(EvictionPolicy::kVolatileTtl);
  fill("kept", 100);
  fill("late", 100, 2 * kHour);
  fill("soon", 50, kHour);
  order(survey(first_));
  EXPECT_EQ(left_of("kept", 100) + left_of("late", 100), 200);
  EXPECT_LT(left_of("soon", 50), 45);
}

TEST_F(EvictionTest, AVictimStaysIfItOrThePolicyHasChanged) {
  set_policy(EvictionPolicy::kAllKeysLru);
  fill("k", 250);
  const Survey found = survey(first_);
  ASSERT_GT(found.head.victims, 0U);
  const kv::EvictionRule outdated = rule_;
  set_policy(EvictionPolicy::kVolatileLru);
  run({.op = KvOp::kSetEviction, .first = outdated.bits});
  order(found);
  EXPECT_EQ(left_of("k", 250), 250);
  set_policy(EvictionPolicy::kAllKeysLru);
  value_[0] = 'w';
  fill("k", 250);
  order(found);
  EXPECT_EQ(left_of("k", 250), 250);
}

TEST_F(EvictionTest, AWriteAtTheLimitFailsOnlyIfEvictableKeysCannotMakeRoom) {
  set_policy(EvictionPolicy::kVolatileLru);
  fill("kept", 100);
  fill("cached", 300, kHour);
  evict_all_excess();
  EXPECT_LE(first_.kv().used_bytes(), kLimit);
  const std::int64_t cached = left_of("cached", 300);
  EXPECT_EQ(survey(first_, 700'000).head.is_behind, 0);
  EXPECT_EQ(status_of(write(kv_body(KvOp::kWriteRange, "big0", "v", 700'000))),
            CommandStatus::kNoSpace);
  EXPECT_EQ(left_of("cached", 300), cached);
  EXPECT_EQ(status_of(write(kv_body(KvOp::kWriteRange, "big0", "v", 600'000))), CommandStatus::kOk);
  for (int i = 0; set("more" + std::to_string(i)) == CommandStatus::kOk; ++i) ASSERT_LT(i, 20);
  evict_all_excess();
  EXPECT_LE(first_.kv().used_bytes(), kLimit);
  EXPECT_EQ(left_of("cached", 300), 0);
  EXPECT_EQ(left_of("kept", 100) + left_of("big", 1), 101);
  EXPECT_FALSE(first_.kv().can_free_space());
  expect_same_state();
}

TEST_F(EvictionTest, WritesThatDropTheirTtlCannotGrowTheStoreForEver) {
  set_policy(EvictionPolicy::kVolatileLru);
  const Bytes doubling = redis_body(
      {"eval",
       "local keys = redis.call('keys', '*') "
       "for i = 1, #keys * 0.9 + 0.5 do redis.pcall('setrange', #keys + i, 900000, 'v') end "
       "for _, key in ipairs(keys) do redis.call('persist', key) end",
       "0"});
  decide({write(kv_body(KvOp::kWriteRange, "1", "v", 1'000'000))});
  for (int keys = 1; keys <= 128; keys *= 2) {
    for (int i = 1; i <= keys; ++i) {
      run({.op = KvOp::kExpire, .key = kv::bytes(std::to_string(i)), .last = kHour});
    }
    decide({write(doubling)});
  }
  EXPECT_GT(first_.kv().used_bytes(), kLimit);
  EXPECT_LE(first_.kv().used_bytes(), 4 * kLimit);
}

TEST_F(EvictionTest, AScriptLosesNoKeyWhileItRunsAndKeepsItsOwnAndTheInternalOnes) {
  set_policy(EvictionPolicy::kAllKeysRandom);
  const std::string script =
      "local keys = redis.call('dbsize') redis.call('setrange', KEYS[1], 1040000, 'v') "
      "return redis.call('dbsize') - keys";
  const std::string sha =
      answer_to(write(redis_body({"script", "load", script}))).bytes.substr(5, 40);
  fill("k", 260);
  for (const std::string key : {"big1", "big2", "big0"}) {
    EXPECT_EQ(answer_to(write(redis_body({"evalsha", sha, "1", key}))).bytes, ":1\r\n");
    EXPECT_LE(first_.kv().used_bytes(), kLimit);
  }
  EXPECT_EQ(left_of("big", 1), 1);
  expect_same_state();
}

TEST_F(EvictionTest, ATransactionAtTheLimitIsExecutedWhole) {
  set_policy(EvictionPolicy::kAllKeysLru);
  fill("k", 260);
  Bytes group = atomic_body({{kKv, kv_items(KvOp::kPutMany, {"t0", value_, "t1", value_})},
                             {kKv, redis_body({"rpush", "t2", value_, value_})}});
  make_all_or_nothing(*reinterpret_cast<AtomicHead*>(group.data()));
  EXPECT_EQ(status_of(write(group, kSystemService)), CommandStatus::kOk);
  EXPECT_EQ(left_of("t", 3), 3);
  evict_all_excess();
  EXPECT_LE(first_.kv().used_bytes(), kLimit);
}

TEST_F(EvictionTest, RecordsFollowTheirKeysIntoNewSegments) {
  set_policy(EvictionPolicy::kAllKeysLru);
  const std::string key = key_in_class(7);
  wait(5'000);
  set(key);
  wait(3'000);
  for (int i = 0; i < 100; ++i) set(key_in_class(7, std::to_string(i) + ":"));
  ASSERT_GT(first_.kv().changes().split, 0U);
  EXPECT_EQ(ask(first_, redis_body({"object", "idletime", key})).bytes, ":3\r\n");
}

TEST_F(EvictionTest, NoReplicatedAnswerShowsTheRecords) {
  set_policy(EvictionPolicy::kAllKeysLru);
  set("k");
  wait(3'000);
  const Bytes script = redis_body({"eval", "return redis.call('object', 'idletime', 'k')", "0"});
  EXPECT_EQ(answer_to(write(script)).bytes, ":0\r\n");
  EXPECT_EQ(run({.op = KvOp::kSurvey}), CommandStatus::kMalformed);
}

TEST(EvictionLevelTest, NothingOfItExistsBelowItsLevel) {
  kv::KvService service({.limit_bytes = 1U << 20U});
  std::string marked_read = kv::body_of({.op = KvOp::kLength, .key = kv::bytes("k")});
  marked_read[offsetof(kv::KvHead, wide)] = kv::kUseMark;
  for (const std::string& body : {kv::body_of({.op = KvOp::kSetEviction, .first = 0x105}),
                                  kv::body_of({.op = KvOp::kEvict}), marked_read}) {
    ServiceHarness harness;
    EXPECT_EQ(harness.run(service, body).status, CommandStatus::kOk);
    harness.set_feature_level(first_level_with(&consensus::Rules::evicts_keys) - 1);
    EXPECT_EQ(harness.run(service, body).status, CommandStatus::kMalformed);
  }
}

TEST(EvictionLevelTest, AtLevel4NoExchangeExists) {
  kv::KvService service({.limit_bytes = 1U << 20U});
  for (const std::uint8_t flags : {kv::kBeginExchange, kv::kHasPassedUses}) {
    const std::string body = kv::body_of({.op = KvOp::kEvict, .flags = flags});
    ServiceHarness harness;
    EXPECT_EQ(harness.run(service, body).status, CommandStatus::kOk);
    harness.set_feature_level(first_level_with(&consensus::Rules::tolerates_overdraft) - 1);
    EXPECT_EQ(harness.run(service, body).status, CommandStatus::kMalformed);
  }
}

}  // namespace
}  // namespace annulus::statemachine
