// Keyspace events and messages reach the pub/sub hub as they do with one worker.
#include "statemachine/execution/outputs/output_delivery.h"

#include <atomic>
#include <random>
#include <thread>

#include "services/redis/pubsub/pubsub_protocol.h"
#include "statemachine/conditional_group.h"
#include "tests/support/engine_fixture.h"
#include "tests/support/redis_body.h"
#include "tests/support/script_stream.h"

namespace annulus::statemachine {
namespace {

namespace redis = kv::redis;

Bytes with_events(Bytes body, std::string_view letters = "KAn") {
  const redis::EventMask events =
      redis::effective_events(redis::parse_events(letters).value_or(0)) | redis::kAsOutputs;
  if (redis::is_redis_body(body)) {
    if (!redis::ParsedBody(body).command().has(redis::kWrites)) return body;
    redis::set_events(*reinterpret_cast<redis::BodyHead*>(body.data()), events);
  } else {
    redis::set_native_events(body, events);
  }
  return body;
}

Bytes subscription_body(std::string_view pattern, std::uint32_t clients = 1) {
  const redis::HubRequest request{0, redis::HubAction::kJoin, 64U << 20U, 1, 0};
  const redis::HubSubscription subscription{redis::ChannelKind::kPattern, clients};
  return redis_body({redis::kHubUpdateCommand, redis::wire_text(request),
                     std::string(redis::wire_text(subscription)).append(pattern)});
}

Bytes hub_reading_body(std::uint64_t cursor) {
  const redis::HubRequest request{.member = 1, .cursor = cursor};
  return redis_body({redis::kHubReadCommand, redis::wire_text(request)});
}

Bytes expiring_put_body(const std::string& key, std::int64_t ms) {
  return to_bytes(kv::body_of({.op = kv::KvOp::kPutTimed, .key = kv::bytes(key), .last = ms}));
}

Bytes tick_with_flags(std::int64_t time, std::uint8_t flags) {
  return to_bytes(kv::body_of({.op = kv::KvOp::kTime, .flags = flags, .first = time}));
}

Bytes whole_group(const std::vector<Bytes>& bodies) {
  GroupParts parts;
  for (const Bytes& body : bodies) parts.emplace_back(kKv, body);
  Bytes group = atomic_body(parts);
  make_all_or_nothing(*reinterpret_cast<AtomicHead*>(group.data()));
  return group;
}

const consensus::Versions kOutputsVersions =
    consensus::Versions::at_level(first_level_with(&Rules::has_outputs));

class OutputsTest : public EngineFixture {
 protected:
  OutputsTest() : EngineFixture({.workers = 8, .speculate = Speculate::kEverything}, true) {
    ++instance_;
    for (Replica* replica : {&first_, &second_}) replica->push_upgrade(kOutputsVersions, instance_);
    decide({write(subscription_body("*"))});
  }

  TestCommand write(Bytes body, std::uint8_t service = kKv) {
    ++writes_;
    return {session_, writes_, std::move(body), service, 0, writes_ - (writes_ - 1) % 32};
  }
  TestCommand set(const std::string& key, std::string_view letters = "KA") {
    return write(with_events(kv_body(kv::KvOp::kPut, key, "v"), letters));
  }
  TestCommand reading() const { return {0, 1, hub_reading_body(cursor_), kKv, kReadOnly}; }

  /// Shows each message of a reading as the first letter of its key or channel, and its payload.
  std::string show(const Answer& answer) {
    if (!answer.bytes.starts_with('$')) return answer.bytes;
    std::string_view rest = std::string_view(answer.bytes).substr(answer.bytes.find('\n') + 1);
    redis::HubReading head{};
    redis::take_wire(rest, head);
    cursor_ = head.cursor;
    std::string shown;
    redis::HubMessage message{};
    for (redis::HubRecord record{}; take_wire(rest, record) && take_wire(rest, message);) {
      const std::string_view text = rest.substr(0, record.bytes - sizeof message);
      shown.append(shown.empty() ? "" : " ").append(1, text[text.find(':') + 1]);
      shown.append("=").append(text.substr(message.channel_bytes));
      rest.remove_prefix(text.size());
    }
    return shown;
  }
  std::string messages() { return show(answer_to(reading())); }

  const std::string a_ = key_in_class(250, "a");
  const std::string b_ = key_in_class(130, "b");
  const std::string c_ = key_in_class(5, "c");
  std::uint64_t writes_ = 0;
  std::uint64_t cursor_ = 0;
};

TEST_F(OutputsTest, TheyHaveTheOrderOfTheBatchAndNoWorkersMeet) {
  decide({set(a_), write(with_events(redis_body({"publish", "p", "hello"}))), set(b_),
          set(c_, "Kgx"), write(with_events(kv_items(kv::KvOp::kRemoveMany, {a_, c_, a_, b_}))),
          write(with_events(redis_body({"rpush", b_, "v"})))});
  EXPECT_EQ(messages(), "a=set p=hello b=set a=del c=del b=del b=new b=rpush");
  EXPECT_EQ(first_.count(WorkerCounter::kMeetings), 0U);
  EXPECT_EQ(first_.count(WorkerCounter::kExclusive), 0U);
  EXPECT_EQ(first_.count(WorkerCounter::kRouted), 2U) << "only the subscription and the DEL";
}

/// Only the replier hints the subscribers, so the client has to notice if that has died.
TEST_F(OutputsTest, AWriteWithEventsIsNotRaced) {
  constexpr std::uint16_t kOther = 1;
  first_.races = true;
  EXPECT_FALSE(first_.has_answer(decide({set(a_)}, kOther)));
  EXPECT_TRUE(first_.has_answer(decide({write(kv_body(kv::KvOp::kPut, a_, "v"))}, kOther)));
}

TEST_F(OutputsTest, OnlyTheHubWaitsForASlowWorker) {
  first_.stalled = {7};
  decide({set(a_)});
  const std::uint64_t writes = decide({set(b_), set(c_)});
  EXPECT_TRUE(first_.has_answer(writes, 0) && first_.has_answer(writes, 1));
  const std::uint64_t read = decide({reading()});
  EXPECT_FALSE(first_.has_answer(read));
  first_.stalled.clear();
  first_.poll();
  EXPECT_EQ(show(first_.answer(read)), "a=set b=set c=set");
}

TEST_F(OutputsTest, TheEventsOfAScriptMakeNoWorkerWait) {
  const auto script = [this](const std::string& key) {
    return write(with_events(redis_body({"eval", "redis.call('incr', KEYS[1])", "1", key}), "KA"));
  };
  decide({script(b_)});
  first_.stalled = {7};
  decide({set(a_)});
  EXPECT_TRUE(first_.has_answer(decide({script(c_)})));
  first_.stalled.clear();
  EXPECT_EQ(messages(), "b=incrby a=set c=incrby");
  EXPECT_EQ(first_.count(WorkerCounter::kEscaped), 0U);
}

TEST_F(OutputsTest, AScriptThatEscapesToTheHubFollowsEarlierOutputs) {
  // Without events, its message is no output, and goes straight to the hub.
  const Bytes publish = redis_body({"eval", "redis.call('publish', 'p', 'hello')", "1", b_});
  decide({write(publish)});
  EXPECT_EQ(messages(), "p=hello");
  first_.stalled = {7};
  decide({set(a_)});
  decide({write(publish)});
  // The first worker stops last, in the turn in which the earlier batch is retired.
  first_.stalled = {0};
  first_.poll();
  first_.stalled.clear();
  EXPECT_EQ(messages(), "a=set p=hello");
  EXPECT_EQ(first_.count(WorkerCounter::kEscaped), 1U);
}

// A cut without the image of a whole service does not wait until the workers are idle.
TEST_F(OutputsTest, ACutContainsTheOutputsOfAllBatchesBeforeIt) {
  first_.stalled = {7};
  decide({set(a_)});
  const auto hub_at_cut = [this](Replica& replica) {
    CHECK(replica.deliveries.push({DeliveryKind::kCut, Instance{instance_}}));
    replica.poll();
    replica.stalled.clear();
    replica.poll();
    StorageLink& link = replica.storage();
    CHECK(link.sealed_cuts.front() != nullptr);
    return (*link.sealed_cuts.front())
        ->pieces[link.units.unit_of(class_id(kKv, 0))]
        .summary.value();
  };
  const ClassSummary sealed = hub_at_cut(first_);
  EXPECT_EQ(sealed, first_.kv().class_storage()->summarize(0, nullptr));
  EXPECT_EQ(sealed, hub_at_cut(second_));
}

TEST_F(OutputsTest, AReadThatPassesAProposalSeesTheDecidedOutputs) {
  first_.stalled = {7};
  decide({set(a_)});
  first_.push(batch({set(b_)}, 100), value_id(100), instance_ + 1, DeliveryKind::kProposed);
  first_.poll();
  deliver(first_, DeliveryKind::kRead, {reading()}, 101);
  first_.stalled.clear();
  first_.poll();
  EXPECT_EQ(show(first_.answer(101)), "a=set");
  EXPECT_EQ(first_.count(WorkerCounter::kRolledBack), 0U);
}

TEST_F(OutputsTest, AnExpiredKeyHasOneEventWhoeverRemovesIt) {
  decide({write(expiring_put_body(a_, 10)), write(expiring_put_body(b_, 10)),
          write(expiring_put_body(c_, 10)), write(tick_with_flags(20, kv::kNoSweep))});
  decide({write(with_events(kv_body(kv::KvOp::kRemove, c_))), set(a_, "Kx"),
          write(with_events(redis_body({"sadd", b_, "v"}), "Kx")),
          write(with_events(tick_with_flags(21, 0))), write(with_events(tick_with_flags(22, 0)))});
  EXPECT_EQ(messages(), "a=expired b=expired c=expired");
}

TEST_F(OutputsTest, AGroupThatIsTakenBackHasNone) {
  const Bytes too_large = kv_body(kv::KvOp::kWriteRange, b_, "v", kv::kValueBytesMax);
  const Bytes group = whole_group({with_events(kv_body(kv::KvOp::kPut, a_)), too_large});
  const std::uint64_t value = decide({set(b_), write(group, kSystemService), set(c_)});
  EXPECT_EQ(first_.answer(value, 1).status, CommandStatus::kTooLarge);
  EXPECT_EQ(messages(), "b=set c=set");
}

TEST_F(OutputsTest, WithoutRoomTheWriteSucceedsAndTheSubscribersAreDropped) {
  const LimitCommand limit{.action = LimitAction::kRequest, .service = kKv, .bytes = 100'000};
  decide({set(a_), write(kv_body(kv::KvOp::kWriteRange, b_, "v", 200'000)),
          write(system_body(limit), kSystemService)});
  EXPECT_EQ(status_of(write(with_events(kv_body(kv::KvOp::kRemove, a_)))), CommandStatus::kOk);
  EXPECT_EQ(messages(), "-ERR the proxy has missed pub/sub messages\r\n");
}

/// A seeded order of writes with events. The store fills up in its second half.
class EventLoad {
 public:
  static constexpr std::uint64_t kValues = 120;

  EventLoad(std::uint64_t seed, kv::EvictionPolicy policy) : random_(seed), scripts_(seed) {
    for (std::uint32_t i = 0; i < 24; ++i) keys_.push_back(key_in_class(i * 11));
    batches_ = {{}, {}, plain_batch({{0, 1, open_body(1'024, 8, true), kSystemService}}, 2)};
    add(subscription_body("__key*"));
    if (const kv::EvictionRule rule = kv::EvictionRule().changed_to(policy, true); rule.evicts()) {
      add(to_bytes(kv::body_of({.op = kv::KvOp::kSetEviction, .first = rule.bits})));
    }
    while (batches_.size() <= kValues) {
      if (batches_.size() == kValues / 2) {
        add(system_body(
                LimitCommand{.action = LimitAction::kRequest, .service = kKv, .bytes = 500'000}),
            kSystemService);
      }
      for (std::uint64_t left = 1 + below(15); left != 0; --left) add_any();
      Bytes bytes = plain_batch(std::exchange(commands_, {}), batches_.size());
      batches_.push_back(below(5) != 0 ? with_index(std::move(bytes)) : bytes);
    }
  }

  void push(Replica& replica, std::uint64_t instance,
            DeliveryKind kind = DeliveryKind::kDecided) const {
    if (instance == 1) return replica.push_upgrade(kOutputsVersions, 1);
    replica.push(batches_[instance], value_id(instance), instance, kind);
  }

 private:
  static constexpr std::uint64_t kSession = std::uint64_t{1} << kSessionSlotBits;
  /// Whether it leaves its declared key depends on the data.
  static constexpr std::string_view kScript =
      "local n = redis.pcall('append', KEYS[1], 'x') "
      "if n == 1 then redis.pcall('del', ARGV[1]) elseif n == 2 then "
      "redis.call('publish', 'p', ARGV[1]) end return redis.call('pexpire', KEYS[1], 9)";

  std::uint64_t below(std::uint64_t bound) { return random_() % bound; }
  const std::string& key() { return keys_[below(keys_.size())]; }
  void add(Bytes body, std::uint8_t service = kKv) {
    ++writes_;
    commands_.push_back({kSession, writes_, std::move(body), service, 0,
                         writes_ - std::min<std::uint64_t>(writes_ - 1, 50)});
  }

  Bytes draw_write() {
    switch (below(10)) {
      case 0:
        return kv_items(kv::KvOp::kPutMany, {key(), "1", key(), "2", key(), "3"});
      case 1:
        return kv_items(kv::KvOp::kRemoveMany, {key(), key(), key()});
      case 2:
        return redis_body({"rpush", key(), "v"});
      case 3:
        return redis_body({"rename", key(), key()});
      case 4:
        return redis_body({"publish", "p", key()});
      case 5:
        return redis_body({"eval", kScript, "1", key(), key()});
      case 6:
      case 7:
        return expiring_put_body(key(), 6);
      default:
        return kv_body(kv::KvOp::kPut, std::string(200, 'f') + std::to_string(writes_),
                       std::string(4'000, 'v'));
    }
  }

  void add_any() {
    const std::uint64_t kind = below(36);
    if (kind >= 24) return add(with_events(scripts_.next()));
    if (kind == 0) return add(subscription_body("[np]*", static_cast<std::uint32_t>(below(3))));
    if (kind == 1) return add(to_bytes(kv::body_of({.op = kv::KvOp::kStatus})));
    if (kind == 2) return commands_.push_back({0, 1, hub_reading_body(0), kKv, kReadOnly});
    if (kind == 3) return add(draw_write());
    if (kind < 6) return add(with_events(tick_with_flags(now_ += 4, below(3) * kv::kNoSweep)));
    if (kind > 8) return add(with_events(draw_write(), "KEAn"));
    add(whole_group({with_events(draw_write()), with_events(draw_write())}), kSystemService);
    if (kind != 8) return;
    const std::vector<TestCommand> pieces = in_pieces(commands_.back(), kPieceBytesLeast);
    commands_.pop_back();
    commands_.insert(commands_.end(), pieces.begin(), pieces.end());
  }

  std::mt19937_64 random_;
  ScriptStream scripts_;
  std::vector<std::string> keys_;
  std::vector<TestCommand> commands_;
  std::vector<Bytes> batches_;  // by instance
  std::uint64_t writes_ = 0;
  std::int64_t now_ = 0;
};

/// Pass --gtest_repeat and --gtest_shuffle to try further seeds.
class SeededOutputsTest : public testing::TestWithParam<kv::EvictionPolicy> {
 protected:
  SeededOutputsTest() {
    for (std::uint64_t instance = 1; instance <= EventLoad::kValues; ++instance) {
      load_.push(sequential_, instance);
      sequential_.poll();
    }
  }

  /// Some values are proposed first, and some of those proposals are cancelled by a query.
  void feed(Replica& replica, std::uint64_t first, std::uint64_t last) {
    const auto take_turns = [&] {
      for (std::uint64_t left = random_() % (4 * replica.workers.size());
           left != 0 || replica.deliveries.size() > 32; left -= std::min<std::uint64_t>(left, 1)) {
        replica.workers[random_() % replica.workers.size()]->poll(0, 2);
        replica.take_replies();
      }
    };
    for (std::uint64_t instance = first; instance <= last; ++instance) {
      if (instance > 2 && random_() % 6 == 0) {
        replica.poll();
        load_.push(replica, instance, DeliveryKind::kProposed);
        take_turns();
        if (random_() % 2 == 0) load_.push(replica, instance, DeliveryKind::kQuery);
      }
      load_.push(replica, instance);
      take_turns();
    }
  }

  void expect_sequential_results(Replica& replica, std::uint64_t first = 1) {
    replica.poll();
    for (const auto& [name, answer] : sequential_.answers) {
      if (name.first < first) continue;
      ASSERT_EQ(replica.answer(name.first, name.second), answer)
          << "seed " << seed_ << ", value " << name.first << ", command " << name.second;
    }
    EXPECT_EQ(replica.hashes().recomputed, sequential_.hashes().kept) << "seed " << seed_;
  }

  const std::uint64_t seed_ =
      GTEST_FLAG_GET(shuffle) ? testing::UnitTest::GetInstance()->random_seed() : 1;
  std::mt19937_64 random_{seed_};
  const EventLoad load_{seed_, GetParam()};
  Replica sequential_{0};
};
INSTANTIATE_TEST_SUITE_P(All, SeededOutputsTest,
                         testing::Values(kv::EvictionPolicy::kNone,
                                         kv::EvictionPolicy::kAllKeysLru));

TEST_P(SeededOutputsTest, EveryModeGivesSequentialResults) {
  if (seed_ == 1) {
    EXPECT_EQ(sequential_.kv().refusals() != 0, GetParam() == kv::EvictionPolicy::kNone)
        << "the store must fill up, and refuse writes unless it evicts";
  }
  for (const auto& [workers, execution] : std::vector<std::pair<std::uint32_t, std::string>>{
           {1, "ranges"}, {2, "ranges"}, {8, "ranges"}, {4, "graph"}, {4, "bitmap"}}) {
    SCOPED_TRACE(execution + " " + std::to_string(workers));
    Replica replica(0, {.workers = workers,
                        .execution = execution,
                        .speculate = Speculate::kEverything,
                        .batches_per_balance = 8});
    feed(replica, 1, EventLoad::kValues);
    expect_sequential_results(replica);
    if (workers == 8) {
      EXPECT_GT(replica.count(WorkerCounter::kEscaped), 0U);
    }
  }
}

TEST_P(SeededOutputsTest, WorkersOnThreadsGiveSequentialResults) {
  Replica replica(0, {.workers = 3});
  std::vector<std::jthread> threads;
  for (dataplane::Stage* worker : replica.engine().other_workers()) {
    threads.emplace_back([worker](const std::stop_token& stop) {
      while (!stop.stop_requested()) {
        if (worker->poll(0, 4).work == 0) std::this_thread::yield();
      }
    });
  }
  replica.stalled = {1, 2};
  for (std::uint64_t next = 1; raw(replica.engine().executed()) < EventLoad::kValues;) {
    if (next <= EventLoad::kValues && !replica.deliveries.full()) load_.push(replica, next++);
    if (!replica.turn()) std::this_thread::yield();
  }
  threads.clear();
  replica.stalled.clear();
  expect_sequential_results(replica);
}

TEST_P(SeededOutputsTest, AReplicaReplaysTailsAndExecutesWhileItLoads) {
  constexpr std::uint64_t kImagesAt = 10;
  for (const std::uint64_t root_at : {20, 30, 40, 100}) {
    SCOPED_TRACE(root_at);
    Replica source(0, {.workers = 8, .speculate = Speculate::kEverything});
    source.storage().records = true;
    feed(source, 1, kImagesAt);
    source.ask_for_copy(kImagesAt);
    feed(source, kImagesAt + 1, root_at);
    StateCopy copy = source.take_copy().value();
    source.ask_for_copy(root_at);
    source.poll();
    copy.add_tails(source.storage());

    Replica replica(0, {.workers = 2});
    ASSERT_TRUE(replica.begin_load(copy.root, copy.through));
    std::uint64_t next = root_at + 1;
    ASSERT_TRUE(copy.load(replica.storage(), [&] {
      if (next <= root_at + 15 && random_() % 16 == 0) load_.push(replica, next++);
      replica.turn();
    }));
    feed(replica, next, EventLoad::kValues);
    expect_sequential_results(replica, root_at + 1);
  }
}

}  // namespace
}  // namespace annulus::statemachine
