#include "services/entity/entity_engine.h"

#include <gtest/gtest.h>

#include <random>
#include <set>

#include "services/entity/entity_command.h"
#include "services/entity/entity_counters.h"
#include "services/entity/entity_protocol.h"
#include "services/entity/invocation.h"
#include "services/kv/combinations/shared_combinations.h"
#include "services/kv/kv_bodies.h"
#include "statemachine/batch/router.h"
#include "statemachine/conditional_group.h"
#include "statemachine/execution/memory_limit.h"
#include "statemachine/execution/sequencer/memory_budget.h"
#include "statemachine/owned_harness.h"
#include "statemachine/storage_check.h"
#include "tests/support/entity_fixture.h"

namespace annulus::statemachine::entity {
namespace {

TEST_F(EntityTest, ARefusalMayKeepItsChanges) {
  std::uint32_t size = 0;
  for (const CommandStatus status : {kRefused, kNotFound, kMalformed, kWrongType}) {
    const std::string put = "put " + std::to_string(++size);
    const std::string end = " status " + std::to_string(static_cast<int>(status));
    EXPECT_EQ(run("a b: " + put + " stay 0 emit 1 count 1 to 1 " + put + end).status, status);
    EXPECT_EQ(run("a b?: size 0 to 1 size 0").bytes, std::to_string(size) + std::to_string(size));
  }
  EXPECT_EQ(events().size(), size);
  EXPECT_EQ(counter("steps"), size);
  expect_error("a: put 9 status 2", kRefused, "");
  const auto before = hashes(*engine_);
  engine_->apply_inverse(0, speculate("a: stay 0 put 9 status 2"));
  EXPECT_EQ(hashes(*engine_), before);
}

TEST_F(EntityTest, AFailureKeepsNoChanges) {
  expect_error("a: stay 0 put 1 throw 0", kFailed, "thrown");
  expect_error("a: stay 0 put 1 status 12", kFailed, "");
  expect_error("a: stay 0 put 9000 status 2", kTooLarge, "it adds more than");
  expect_error("a?: stay 0 status 2", kFailed, "keep_changes()");
  level_ = 6;
  expect_error("a: put 1 stay 0 status 2", kFailed, "keep_changes() needs feature level 7");
  level_ = consensus::kNewestLevel;
  make_full();
  expect_error("a: stay 0 put 100 status 2", kNoSpace, "full");
}

TEST_F(EntityTest, EventsStayUntilEveryConsumerHasAcknowledgedThem) {
  run("a: keep 1 emit 1 emit 2");
  EXPECT_EQ(acknowledge("slow", kOldestEvent), 2U);
  EXPECT_EQ(acknowledge("late", kNewEvents), 3U);
  run("a: keep 0 emit 3 emit 4 emit 5");
  EXPECT_EQ(acknowledge("late", kNewEvents), 3U);
  EXPECT_EQ(lag_of("slow"), 4U);
  EXPECT_EQ(events(kOldestEvent, 2), (Texts{"ee", "eee"}));
  const EventCursor fourth = cursor_;
  EXPECT_EQ(acknowledge("slow", fourth), 4U);
  EXPECT_EQ(events(kOldestEvent).size(), 3U);
  EXPECT_EQ(acknowledge("late", cursor_), 6U);
  EXPECT_EQ(acknowledge("late", fourth), 6U);
  EXPECT_EQ(events(kOldestEvent).size(), 2U);
  EXPECT_EQ(lag_of("slow"), 2U);
  EXPECT_EQ(run(consumer_request("slow", {0, 0}, "a", RequestKind::kRemoveConsumer)).status, kOk);
  EXPECT_EQ(events(kOldestEvent).size(), 0U);
  EXPECT_EQ(lag_of("slow"), 0U);
}

class ConsumerHolderTest : public EntityTest {
 protected:
  static std::string request(RequestKind kind, std::uint64_t own, std::uint64_t replaced,
                             EventCursor cursor = kOldestEvent) {
    return consumer_request("c", cursor, "a", kind, {own, replaced});
  }
  CommandStatus take(std::uint64_t own, std::uint64_t replaced) {
    return run(request(RequestKind::kAcknowledgeAsHolder, own, replaced)).status;
  }
  CommandStatus read_as(std::uint64_t own, EventCursor cursor = kOldestEvent) {
    return run(request(RequestKind::kReadAsHolder, own, own, cursor)).status;
  }
};

TEST_F(ConsumerHolderTest, AnEarlierHolderCanNeitherReadNorAcknowledgeNorRemove) {
  ASSERT_EQ(take(1, 0), kOk);
  run("a: keep 0 emit 1 emit 2");
  events();
  EXPECT_EQ(take(2, 0), kWrongType);
  EXPECT_EQ(read_as(1), kOk);
  ASSERT_EQ(take(2, 1), kOk);
  EXPECT_EQ(take(2, 1), kOk) << "A repetition is harmless.";
  const std::string holder(kv::as_text(kv::object_bytes(u64le{2})));
  expect_error(request(RequestKind::kReadAsHolder, 1, 1), kWrongType, holder);
  expect_error(request(RequestKind::kAcknowledgeAsHolder, 1, 1, cursor_), kWrongType, holder);
  expect_error(request(RequestKind::kAcknowledgeAsHolder, 1, 0), kWrongType, holder);
  expect_error(request(RequestKind::kRemoveAsHolder, 1, 1), kWrongType, holder);
  expect_error(consumer_request("c", cursor_), kTooLarge, "another follower");
  EXPECT_EQ(decode_events(run(request(RequestKind::kReadAsHolder, 2, 2)).bytes)->events.size(), 2U);
  EXPECT_EQ(run(request(RequestKind::kRemoveAsHolder, 2, 2)).status, kOk);
  EXPECT_EQ(take(1, 1), kWrongType) << "A late acknowledgement registers nothing.";
}

TEST_F(ConsumerHolderTest, AConsumerOfLevel7IsTakenOverInAFullService) {
  level_ = 7;
  acknowledge("c", {});
  run("a: keep 0 emit 3000 emit 3000");
  for (int i = 0; i < 16; ++i) acknowledge("other" + std::to_string(i), kNewEvents);
  EXPECT_EQ(take(1, 0), kMalformed);
  level_ = 8;
  engine_->memory_limit()->set_limit(1'000);
  for (int i = 0; i < 16; ++i) {
    const std::string other = "other" + std::to_string(i);
    const RequestKind kind = RequestKind::kAcknowledgeAsHolder;
    EXPECT_EQ(run(consumer_request(other, kNewEvents, "a", kind, {1, 0})).status, kOk);
  }
  EXPECT_EQ(take(1, 0), kOk);
  EXPECT_EQ(lag_of("c"), 2U);
}

TEST_F(ConsumerHolderTest, ADeletionOrARestoreIsNotTakenForATakeover) {
  ASSERT_EQ(take(1, 0), kOk);
  run("a: emit 1");
  events();
  EXPECT_EQ(read_as(2, {cursor_.next, cursor_.check + 1}), kRefused);
  run("a: delete 0");
  EXPECT_EQ(read_as(1, cursor_), kNotFound);
}

TEST_F(ConsumerHolderTest, ARequestWithoutAWholeHolderIsMalformed) {
  EXPECT_EQ(take(0, 0), kMalformed);
  expect_error(request(RequestKind::kReadAsHolder, 1, 1).substr(0, 40), kMalformed, "reserved");
}

TEST_F(EntityTest, ARefusalByTheEngineKeepsNoChangesWhateverItsStatus) {
  EntityCounters counters;
  Invocation invocation(counters);
  invocation.keeps_changes = true;
  EXPECT_TRUE(invocation.keeps_changes_after(kRefused));
  invocation.refusal.emplace(kRefused, "by the engine");
  EXPECT_FALSE(invocation.keeps_changes_after(kRefused));
}

TEST_F(EntityTest, AnAcknowledgementRunsNoTimers) {
  run("a: timer 10");
  tick(2'000);
  acknowledge("c", {});
  EXPECT_EQ(events(), Texts{});
  run("a: id 0");
  EXPECT_EQ(events(), Texts{"10"});
}

TEST_F(EntityTest, AConsumerLeavesNothingBehind) {
  const auto empty = hashes(*engine_);
  engine_->apply_inverse(0, speculate(consumer_request("c", {})));
  EXPECT_EQ(hashes(*engine_), empty);
  run(consumer_request("c", {}, ""));
  run(consumer_request("c", {0, 0}, "", RequestKind::kRemoveConsumer));
  EXPECT_EQ(hashes(*engine_), empty);
  acknowledge("c", {});
  run("a: delete 0");
  EXPECT_EQ(hashes(*engine_), empty);
}

TEST_F(EntityTest, AnAcknowledgementFreesAFullService) {
  acknowledge("c", {});
  run("a: keep 0 emit 3000 emit 3000");
  make_full();
  expect_error("a: emit 2000", kNoSpace, "full");
  events();
  EXPECT_EQ(acknowledge("c", cursor_), 3U);
  EXPECT_EQ(run("a: emit 2000").status, kOk);
}

TEST_F(EntityTest, TheLagsOfManyEntitiesInOneClassAddUp) {
  for (int i = 0; i < 40; ++i) {
    const std::string name = "{tag}" + std::to_string(i);
    run(consumer_request("c", {}, name));
    run(name + ": emit 1 emit 1");
  }
  EXPECT_EQ(lag_of("c", 3 * 8), 80U);
}

TEST_F(EntityTest, WrongRequestsOfConsumersChangeNothing) {
  run("a: keep 1 emit 1 emit 1");
  expect_error(consumer_request("c", {}), kNotFound, "no longer kept");
  expect_error(consumer_request("c", {3, 1}), kRefused, "from another entity");
  expect_error(consumer_request("c", {9, 0}), kRefused, "from another entity");
  for (const std::string& name : {""s, "a b"s, std::string(65, 'c')}) {
    expect_error(consumer_request(name, kNewEvents), kMalformed, "reserved");
  }
  expect_error(consumer_request("long", kNewEvents).substr(0, 30), kMalformed, "reserved");
  level_ = 6;
  expect_error(consumer_request("c", kNewEvents), kMalformed, "reserved");
  level_ = consensus::kNewestLevel;
  for (std::size_t i = 0; i < kConsumersMax; ++i) acknowledge(std::to_string(i), kNewEvents);
  expect_error(consumer_request("c", kNewEvents), kTooLarge, "64 consumers");
}

TEST_F(EntityTest, EntitiesThatASplitCouldSeparateAreRecorded) {
  CombinationObserver& observer = *engine_->combination_observer();
  const auto recorded = [&] {
    return kv::CombinationRecord::decode(observer.save())->uses().size();
  };
  const Texts bodies{"c: put 1", "d: put 1"};
  const std::vector<AtomicCommand> parts{{1, kv::bytes(bodies[0])}, {1, kv::bytes(bodies[1])}};
  AtomicHead head{};
  observer.on_atomic_group(0, head, parts);
  run("{t}a {t}b: put 1");
  EXPECT_EQ(recorded(), 0U);
  run("a b?: size 0");
  EXPECT_EQ(recorded(), 2U);
  make_conditional(head);
  observer.on_atomic_group(0, head, parts);
  EXPECT_EQ(recorded(), 4U);
}

TEST_F(EntityTest, CommandsOfTheKeyValueStoreDoNotReachTheState) {
  run("a: put 1");
  expect_error(kv::body_of({.op = kv::KvOp::kClear}), kMalformed, "no colon");
}

TEST_F(EntityTest, OnlyNamedEntitiesCanBeUsed) {
  EXPECT_EQ(run("a b a: put 1 to 1 put 1 put 2 size 0 to 0 size 0").bytes, "21");
  expect_error("a: put 5 to 1", kFailed, "entity 'b', which target() did not name");
  service_->custom = [](Context& c) { EXPECT_ANY_THROW(c.other("b")); };
  expect_error("a: custom 0 put 5", kFailed, "did not name");
}

TEST_F(EntityTest, TheEngineIsToldOfEveryEntityOfACommand) {
  const std::string body = "a b: put 1";
  Footprint footprint;
  engine_->footprint(kv::bytes(body), footprint);
  ASSERT_EQ(footprint.accesses().size(), 2U);
  EXPECT_EQ(footprint.accesses()[1].first, entity_hash("b"));
  EXPECT_TRUE(footprint.accesses()[1].write);
  std::vector<std::uint32_t> classes;
  ASSERT_TRUE(engine_->list_classes({nullptr, kv::bytes(body)}, classes));
  EXPECT_EQ(classes, (std::vector{class_of_entity("a"), class_of_entity("b")}));
}

TEST_F(EntityTest, TheNamesOfAnEntityAndItsMapDoNotRunTogether) {
  service_->custom = [](Context& c) { c.map<std::uint32_t, std::string>("xm").put(1, ""); };
  ASSERT_EQ(run("{a}: custom 0").status, kOk);
  EXPECT_EQ(run("{a}x?: size 0").bytes, "0");
}

TEST_F(EntityTest, EachEntityHasItsOwnRandomNumbers) {
  EXPECT_NE(run("a: random 0").bytes, run("{a}x: random 0").bytes);
}

TEST_F(EntityTest, AReadCannotWrite) {
  for (const std::string step :
       {"put", "erase", "id", "timer", "cancel", "emit", "keep", "count", "clear", "delete"}) {
    expect_error("a?: " + step + " 1", kFailed, "only reads");
  }
  EXPECT_EQ(run("a?: random 0").status, kOk);
  EXPECT_EQ(engine_->memory_limit()->used_bytes(), 0U);
  EXPECT_NE(run("a: random 0").bytes, run("a: random 0").bytes);
}

TEST_F(EntityTest, ASplitKeepsWholeEntities) {
  run("a b: put 1 emit 1 timer 5 to 1 put 1 timer 5");
  ASSERT_TRUE(engine_->hold({class_of_entity("a"), class_of_entity("a")}));
  expect_error("a b: put 2", kOtherPartition, "");
  EXPECT_EQ(tick(2'000).due_classes, std::vector{class_of_entity("a")});
  EXPECT_EQ(run("a {a}x: size 0").bytes, "1");
  EXPECT_EQ(events(), (Texts{"e", "5"}));
}

TEST_F(EntityTest, ClientsRouteOrdinaryCommandsAndTheBudgetCoversThem) {
  const std::vector<Service*> services{nullptr, engine_.get()};
  const Router router(services);
  const std::string body = "a: put 1";
  const Route route = router.route({1, kv::bytes(body)});
  EXPECT_TRUE(router.is_declarable(1, route, body.size()));
  EXPECT_FALSE(router.is_declarable(1, router.route({1, kv::bytes("a+: id 1")}), body.size()));
  MemoryBudget budget;
  budget.refresh(services);
  std::uint64_t admitted = 0;
  while (budget.charge({service_bit(1), ordinary_growth(body.size()), false, 1})) ++admitted;
  EXPECT_GT(admitted, 0U);
  EXPECT_LE(admitted * route.growth, engine_->room());
}

TEST_F(EntityTest, WhatIsTooLargeChangesNothing) {
  expect_error("a: put 9000", kTooLarge, "allow_growth()");
  EXPECT_EQ(run("a+: put 9000").status, kOk);
  expect_error("a: put 2000000", kTooLarge, "an entry of a map");
  expect_error("a+: emit 40000", kTooLarge, "an event");
  expect_error("a: put 1 reply 70000", kTooLarge, "the reply");
  expect_error(std::string(256, 'a') + ": put 1", kTooLarge, "the name of an entity");
  expect_error("a: put 1" + std::string(1U << 20U, ' '), kTooLarge, "the command");
  std::string many;
  for (int i = 0; i < 65; ++i) many += "x ";
  expect_error(many + ": put 1", kTooLarge, "more than 64 entities");
  service_->custom = [](Context& c) {
    for (int i = 0;; ++i) c.map<int, std::string>("endless").put(i, std::string(10'000, 'x'));
  };
  expect_error("a: custom 0", kTooLarge, "adds more than");
  service_->custom = [](Context& c) {
    for (int i = 0;; ++i) c.map<int, int>(std::to_string(i)).put(0, 0);
  };
  expect_error("a: custom 0", kTooLarge, "more than 256 maps");
}

// Only a worker that need not check the memory limit may commit without undo records.
TEST_F(EntityTest, AWorkerUndoesEveryCommandThatGrowsTooMuch) {
  ServiceHarness harness;
  const std::string name(EntityService::kNameBytesMax, 'n');
  const auto expect_same_as_sequential = [&](const std::string& body) {
    const auto engine = make();
    harness.run(*engine, tick_request(1'000));
    engine_ = make();
    tick(1'000);
    for (const std::string& each : {"a: map 5000"s, "a: map 6000"s}) {
      harness.run(*engine, each);
      run(each);
    }
    const Answer answer = harness.run_owned(*engine, 0, {body})[0];
    EXPECT_EQ(answer, run(body));
    EXPECT_EQ(hashes(*engine), hashes(*engine_));
    return answer.status;
  };
  std::uint32_t bytes = 0;
  service_->custom = [&](Context& c) {
    for (const char last : {'x', 'y', 'z'}) c.map<int, int>(name.substr(1) + last).put(1, 1);
    c.map<int, std::string>(name).put(1, std::string(bytes, 'v'));
  };
  for (const std::string& body :
       {name + ": id 0 timer 1 emit 1 custom 0", "a: delete 0 custom 0"s}) {
    std::set<CommandStatus> statuses;
    for (bytes = 0; bytes < 22'000; bytes += 400) statuses.insert(expect_same_as_sequential(body));
    EXPECT_EQ(statuses, (std::set{kOk, kTooLarge}));
  }
}

TEST_F(EntityTest, MalformedRequestsChangeNothing) {
  for (const std::string& body :
       {tick_request(0), tick_request(~std::uint64_t{0}), tick_request(5'000) + "x",
        run_timers_request(256), std::string(kRequestMark)}) {
    expect_error(body, kMalformed, "reserved");
  }
}

TEST_F(EntityTest, AnExceptionOrAnErrorUndoesTheCommand) {
  run("a: put 3000 timer 5");
  const std::string steps = "a b: erase 3000 id 0 cancel 5 emit 1 count 1 to 1 put 3000 timer 1 ";
  expect_error(steps + "throw 0", kFailed, "thrown");
  expect_error(steps + "status 2", kRefused, "");
  expect_error(steps + "status 5", kFailed, "reserved status no_space");
  EXPECT_EQ(counter("steps"), 0U);
  EXPECT_TRUE(hints_.empty());
}

TEST_F(EntityTest, BadAllocIsNoResult) {
  service_->custom = [](Context&) { throw std::bad_alloc(); };
  EXPECT_THROW(run("a: custom 0"), std::bad_alloc);
}

TEST_F(EntityTest, AFullStoreHasHeadroomForTimersAndRemovals) {
  run("a: put 5000 put 1 timer 10501 timer 15050");
  make_full();
  tick(1'001);
  expect_error("a: put 2 count 1", kNoSpace, "memory_mb");
  EXPECT_EQ(counter("timers") + counter("steps"), 0U);
  EXPECT_EQ(run_timers().status, kOk);
  expect_error("a: emit 100", kNoSpace, "full");
  EXPECT_EQ(run("a: erase 1 emit 100").status, kOk);
  tick(2'000);
  expect_error(run_timers_request(class_of_entity("a")), kNoSpace, "full");
  EXPECT_EQ(run("a: erase 5000").status, kOk);
  EXPECT_EQ(counter("timers"), 2U);
}

TEST_F(EntityTest, AFullStoreHasNoRoomForAnAtomicGroupThatWrites) {
  const auto has_room_for = [this](const std::string& body) {
    const AtomicCommand part{1, kv::bytes(body)};
    return engine_->memory_limit()->has_room_for({&part, 1}, Rules{});
  };
  run("a: put 1");
  EXPECT_TRUE(has_room_for("a: put 2"));
  make_full();
  EXPECT_FALSE(has_room_for("a: put 2"));
  EXPECT_TRUE(has_room_for("a?: size 0"));
}

TEST_F(EntityTest, TheSubscribersOfEveryEntityWithNewEventsGetAHint) {
  run("a b c: emit 1 to 2 emit 1");
  EXPECT_EQ(hints_, (std::vector{event_topic(1, "a"), event_topic(1, "c")}));
}

TEST_F(EntityTest, ALogThatExceedsOneReplyIsReadInPages) {
  const std::string largest(EntityService::kEventBytesMax, 'e');
  for (int i = 0; i < 3; ++i) run("a+: emit " + std::to_string(largest.size()));
  for (int i = 0; i < 3; ++i) EXPECT_EQ(events(cursor_), Texts{largest});
  EXPECT_EQ(events(cursor_), Texts{});
}

TEST_F(EntityTest, ACursorContinuesUntilItIsTooLate) {
  EXPECT_EQ(events(kNewEvents), Texts{});
  run("a: keep 3 emit 1 emit 2 emit 3");
  EXPECT_EQ(hints_, std::vector{event_topic(1, "a")});
  EXPECT_EQ(events(cursor_, 1), Texts{"e"});
  run("a: emit 4");
  EXPECT_EQ(events(cursor_, 1), Texts{"ee"});
  run("a: emit 0 emit 1");
  expect_error(read_events_request("a", cursor_, 1), kNotFound, "event 3 is no longer kept");
  EXPECT_EQ(events(kOldestEvent), (Texts{"eeee", "", "e"}));
  run("a: keep 0");
  EXPECT_EQ(events(cursor_), Texts{});
  EXPECT_EQ(cursor_.next, 7U);
}

TEST_F(EntityTest, ACursorFromBeforeARestoreIsRefused) {
  run("a: emit 1");
  std::unique_ptr<OwnedService> backup = make();
  ASSERT_TRUE(CopyCheck(*engine_).copy(*backup).ok());
  run("a: emit 2");
  events();
  engine_ = std::move(backup);
  tick(2'000);
  for (int i = 0; i < 3; ++i) {
    expect_error(read_events_request("a", cursor_, 1), kRefused, "before a restore");
    run("a: emit 2");
  }
}

TEST_F(EntityTest, CountersCountDecidedCommandsOnce) {
  const auto decided = speculate("a: count 1 put 1");
  engine_->apply_inverse(0, speculate("a: count 10 put 2"));
  EXPECT_EQ(counter("steps"), 0U);
  engine_->release_inverse(0, decided);
  run("a: count 100");
  instance_ = 0;
  run("a: count 1000");
  EXPECT_EQ(counter("steps"), 101U);
}

TEST_F(EntityTest, NamesOfCountersAreCheckedAndBounded) {
  service_->custom = [](Context& c) { c.count("Bad name"); };
  expect_error("a: put 1 custom 0", kFailed, "cannot be the name of a counter");
  service_->custom = [](Context& c) {
    for (int i = 0; i < 70; ++i) c.count(std::to_string(i));
  };
  run("a: custom 0");
  EXPECT_EQ(counter("other"), 6U);
}

TEST_F(EntityTest, ACommandSeesTheVersionOfItsPlaceInTheOrder) {
  version_ = 2;
  EXPECT_EQ(run("a: version 0").bytes, "2");
  version_ = 1;
  EXPECT_EQ(run("a: version 0").bytes, "1");
}

Texts random_commands(std::uint64_t seed) {
  const std::vector<std::pair<std::string, std::uint32_t>> steps{
      {"put", 200}, {"put", 200},  {"put", 9'000}, {"erase", 200},    {"erase", 200}, {"size", 1},
      {"id", 1},    {"random", 1}, {"timer", 20},  {"timer", 39'000}, {"cancel", 20}, {"emit", 400},
      {"keep", 30}, {"count", 5},  {"to", 4},      {"status", 3},     {"map", 9},     {"last", 1}};
  const Texts names{"a", "b", "c", "d", "{a}x"};
  std::mt19937_64 random(seed);
  Texts all;
  for (std::uint64_t i = 1; i <= 600; ++i) {
    const std::string& name = names[random() % names.size()];
    const std::uint64_t kind = random() % 16;
    if (kind == 0) all.push_back(tick_request(seed * 10'000 + 10 * i));
    if (kind == 1) all.push_back(run_timers_request(class_of_entity(name)));
    if (kind == 2) all.push_back(read_events_request(name, kOldestEvent, 5));
    if (kind == 4) all.push_back(run_timers_request(class_of_entity(name), 100'000));
    std::string& command = all.emplace_back(name);
    command += kind == 3 ? "?:" : kind < 8 ? " a b c:" : ":";
    for (std::uint64_t left = random() % 6; left > 0; --left) {
      const auto& [step, bound] = steps[random() % steps.size()];
      command += ' ' + step + ' ' + std::to_string(random() % bound);
      if (random() % 150 == 0) command += random() % 2 == 0 ? " delete 0" : " clear 0";
    }
  }
  return all;
}

TEST_F(EntityTest, WorkersAndInversesGiveTheResultsOfSequentialExecution) {
  for (const std::uint64_t memory : {200'000U, 64'000'000U}) {
    const auto parallel = make(memory);
    engine_ = make(memory);
    OwnedHarness workers(*parallel, 4, OwnedHarness::Mode::kThreads, memory);
    for (std::uint64_t seed = 1; seed <= 3; ++seed) {
      const Texts commands = random_commands(seed);
      ASSERT_EQ(workers.inverse_fault(commands), "") << seed;
      const std::vector<Answer> answers = workers.run_all(commands);
      for (std::size_t i = 0; i < commands.size(); ++i) {
        ASSERT_EQ(answers[i], run(commands[i])) << seed << ", " << commands[i];
      }
      ASSERT_EQ(hashes(*parallel), hashes(*engine_)) << seed;
    }
    EXPECT_GT(workers.inverted(), 1'000U);
    EXPECT_EQ(engine_->memory_limit()->refusals() != 0, memory == 200'000);
  }
}

TEST_F(EntityTest, EachClassIsRebuiltAloneFromItsImageAndTail) {
  for (std::uint64_t seed = 1; seed <= 3; ++seed) {
    StorageCheckOptions options{.seed = seed, .loads = 2};
    if (seed == 3) options.held = {class_of_entity("a"), 255};
    const auto make_one = [&] { return make(seed == 2 ? 100'000 : 16'000'000); };
    EXPECT_EQ(storage_fault(make_one, random_commands(seed), options), "") << seed;
  }
}

}  // namespace
}  // namespace annulus::statemachine::entity
