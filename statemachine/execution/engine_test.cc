// The engine's rules: order, exactly-once execution, who replies, atomic groups and bad values.
#include "statemachine/execution/engine.h"

#include <gtest/gtest.h>

#include "tests/support/engine_fixture.h"

namespace annulus::statemachine {
namespace {

class EngineTest : public EachSetupFixture {};
INSTANTIATE_FOR_EACH_SETUP(EngineTest);

TEST_P(EngineTest, TheNamedReplicaRepliesAndEveryReplicaExecutes) {
  const auto value = decide({put(1, "k", "v")}, 1);
  EXPECT_EQ(first_.answers.count({value, 0}), 0u);
  EXPECT_EQ(second_.answer(value).status, CommandStatus::kOk);
  EXPECT_EQ(value_of("k"), "v");
  decide({put(2, "k", "w")}, kAnyReplica);
  EXPECT_EQ(first_.answers.size() - second_.answers.size(), 1u) << "all but the open and the read";
  expect_same_state();
}

TEST_P(EngineTest, RepeatedCommandIsExecutedOnceWhicheverValueBringsIt) {
  decide({increment(1, "n")});
  decide({increment(1, "n")});
  const auto value = decide({increment(1, "n"), increment(2, "n"), increment(2, "n")}, 1);
  EXPECT_EQ(value_of("n"), "2");
  EXPECT_EQ(second_.answer(value, 1), second_.answer(value, 2));
  EXPECT_EQ(first_.count(WorkerCounter::kRepeated), 3u);
  expect_same_state();
}

TEST_P(EngineTest, T9OlderCommandAfterNewerIsStillExecuted) {
  session_ = open(64, 64, false);
  decide({increment(3, "n")});
  decide({increment(1, "n")});
  EXPECT_EQ(value_of("n"), "2");
}

TEST_P(EngineTest, CommandBelowTheFloorIsRefusedAndNotExecuted) {
  TestCommand later = increment(5, "n");
  later.acked_below = 5;
  decide({later});
  const auto value = decide({increment(4, "n")});
  EXPECT_EQ(first_.answer(value).status, CommandStatus::kStaleSequence);
  EXPECT_EQ(value_of("n"), "1");
}

TEST_P(EngineTest, WriteWithoutSessionIsRefused) {
  const auto value = decide({{0, 1, kv_body(kv::KvOp::kPut, "k", "v")}});
  EXPECT_EQ(first_.answer(value).status, CommandStatus::kNoSuchSession);
  EXPECT_EQ(first_.answer(decide({read("k")})).status, CommandStatus::kNotFound);
}

TEST_P(EngineTest, T10ReadLeavesNoTraceOnTheReplicaThatExecutesIt) {
  decide({put(1, "k", "v")});
  const auto before = first_.hashes();
  decide({read("k")});
  EXPECT_EQ(first_.hashes().recomputed, before.recomputed);
  EXPECT_EQ(second_.count(WorkerCounter::kReadsSkipped), 1u);
  expect_same_state();
}

TEST_P(EngineTest, LongAnswersOfReadsStayAsTheyAreUntilTheyAreSent) {
  constexpr std::uint64_t kReads = 10;  // more than may lie there at a time
  for (char key = 'a'; key < 'a' + static_cast<char>(kReads); ++key) {
    decide({put(static_cast<std::uint64_t>(key - 'a') + 1, {key}, std::string(20'000, key))});
  }
  const std::uint64_t before = sequence_;
  for (char key = 'a'; key < 'a' + static_cast<char>(kReads); ++key) {
    ++sequence_;
    first_.push(batch({read({key}), read("none")}, sequence_), value_id(sequence_), ++instance_);
    for (dataplane::Stage* worker : first_.workers) worker->poll(0, 1);  // The frames wait.
  }
  first_.poll();
  for (std::uint64_t i = 0; i < kReads; ++i) {
    const std::string value(20'000, static_cast<char>('a' + i));
    EXPECT_EQ(first_.answer(before + i + 1), (Answer{CommandStatus::kOk, value}));
    EXPECT_EQ(first_.answer(before + i + 1, 1).status, CommandStatus::kNotFound);
  }
}

TEST_P(EngineTest, WriteThatClaimsToBeAReadIsMalformed) {
  TestCommand lie = put(1, "k", "v");
  lie.flags = kReadOnly;
  const auto value = decide({lie});
  EXPECT_EQ(first_.answer(value).status, CommandStatus::kMalformed);
  expect_same_state();
}

TEST_P(EngineTest, MalformedValueIsANoOpEverywhere) {
  const auto before = first_.hashes();
  Bytes bytes = batch({put(1, "k", "v")}, ++sequence_);
  bytes.resize(indexed_ ? sizeof(BatchHeader) + sizeof(IndexFooter) : bytes.size() - 1);
  for (Replica* replica : {&first_, &second_}) {
    replica->push(bytes, value_id(sequence_), ++instance_);
    replica->poll();
    EXPECT_EQ(replica->count(WorkerCounter::kDropMalformedValue), 1u);
  }
  EXPECT_EQ(first_.hashes().recomputed, before.recomputed);
  EXPECT_GT(first_.hashes().executed, before.executed);
}

TEST_P(EngineTest, ValueThatNamesAnotherIdIsANoOp) {
  ++sequence_;
  first_.push(batch({put(1, "k", "v")}, 500), value_id(sequence_), ++instance_);
  first_.poll();
  EXPECT_EQ(first_.count(WorkerCounter::kDropMalformedValue), 1u);
}

TEST_P(EngineTest, UnknownServiceAndSystemCommandAreMalformed) {
  const auto value = decide({{session_, 1, kv_body(kv::KvOp::kPut, "k", "v"), 9},
                             {session_, 2, Bytes(8, std::byte{99}), kSystemService}});
  EXPECT_EQ(first_.answer(value).status, CommandStatus::kMalformed);
  EXPECT_EQ(first_.answer(value, 1).status, CommandStatus::kMalformed);
}

TEST_P(EngineTest, OpenedSessionServesTheRestOfItsBatch) {
  OpenSession body{};
  body.kind = static_cast<std::uint8_t>(SystemCommand::kOpenSession);
  body.window = 8;
  const auto value =
      decide({put(1, "a", "1"), {0, 99, system_body(body), kSystemService}, put(2, "b", "2")});
  for (std::uint32_t i = 0; i < 3; ++i) {
    EXPECT_EQ(first_.answer(value, i).status, CommandStatus::kOk);
  }
  const auto again = decide({{0, 99, system_body(body), kSystemService}});
  EXPECT_EQ(first_.answer(again).bytes, first_.answer(value, 1).bytes);
}

TEST_P(EngineTest, T9WhatOvertookAnEarlierCommandIsExecutedWhenItComesAgain) {
  session_ = open(64, 64, true);
  const TestCommand get{session_, 3, kv_body(kv::KvOp::kRead, "k"), kKv, kReadOnly, 3};
  const auto early = decide({put(2, "k", "2"), get});
  EXPECT_EQ(first_.answers.count({early, 0}) + first_.answers.count({early, 1}), 0u);
  EXPECT_EQ(first_.count(WorkerCounter::kTooEarly), 2u);
  decide({put(1, "k", "1")});
  const auto again = decide({put(2, "k", "2"), get});
  EXPECT_EQ(first_.answer(again).status, CommandStatus::kOk);
  EXPECT_EQ(first_.answer(again, 1).bytes, "2");
  expect_same_state();
}

TEST_P(EngineTest, ClosedSessionRefusesCommands) {
  CloseSession body{};
  body.head.kind = static_cast<std::uint8_t>(SystemCommand::kCloseSession);
  body.session = session_;
  const auto value = decide({{0, 0, system_body(body), kSystemService}, put(1, "k", "v")});
  EXPECT_EQ(first_.answer(value).status, CommandStatus::kOk);
  EXPECT_EQ(first_.answer(value, 1).status, CommandStatus::kNoSuchSession);
  expect_same_state();
}

TEST_P(EngineTest, IdleSessionIsExpiredByAnOrderedProposal) {
  const auto expire = [&](Nanos now) {
    first_.poll(now);
    consensus::Proposal proposal;
    if (!first_.proposals.pop(proposal)) return false;
    const Bytes bytes(proposal.payload.data(), proposal.payload.data() + proposal.payload.size());
    const auto value = consensus::from_wire(proposal.message.value);
    EXPECT_EQ(value.content_hash, dataplane::hash_bytes(bytes));
    ++instance_;
    for (Replica* replica : {&first_, &second_}) {
      replica->push(bytes, value.id, instance_);
      replica->poll(now);
    }
    return true;
  };
  Nanos now = 0;
  for (; now < 900 * kMillisecond; now += 10 * kMillisecond) EXPECT_FALSE(expire(now));
  decide({put(1, "k", "v")});  // activity
  for (; now < 1'400 * kMillisecond; now += 10 * kMillisecond) EXPECT_FALSE(expire(now));
  bool expired = false;
  for (; now < 3 * kSecond; now += 10 * kMillisecond) expired |= expire(now);
  EXPECT_TRUE(expired);
  EXPECT_EQ(first_.count(WorkerCounter::kSessionsExpired), 1u);
  EXPECT_EQ(first_.count(WorkerCounter::kExpiryProposals), 1u);
  EXPECT_EQ(first_.answer(decide({put(2, "k", "w")})).status, CommandStatus::kNoSuchSession);
  expect_same_state();
}

TEST_P(EngineTest, AtomicGroupIsOneCommandExecutedOnce) {
  const Bytes body = atomic_body({{kKv, kv_body(kv::KvOp::kIncrement, "n", "", 1)},
                                  {kKv, kv_body(kv::KvOp::kIncrement, "n", "", 1)},
                                  {kKv, kv_body(kv::KvOp::kRead, "n")}});
  const auto value = decide({{session_, 1, body, kSystemService}});
  const auto again = decide({{session_, 1, body, kSystemService}});
  EXPECT_EQ(value_of("n"), "2");
  const Answer answer = first_.answer(value);
  EXPECT_EQ(answer.status, CommandStatus::kOk);
  EXPECT_EQ(answer.bytes, first_.answer(again).bytes);
  ASSERT_EQ(answer.bytes.size(), 3 * 16u);
  EXPECT_EQ(answer.bytes[40], '2');
  expect_same_state();
}

TEST_P(EngineTest, MalformedAtomicGroupExecutesNothing) {
  const Bytes body = atomic_body({{kKv, kv_body(kv::KvOp::kIncrement, "n", "", 1)}, {9, {}}});
  const auto value = decide({{session_, 1, body, kSystemService}});
  EXPECT_EQ(first_.answer(value).status, CommandStatus::kMalformed);
  EXPECT_EQ(first_.answer(decide({read("n")})).status, CommandStatus::kNotFound);
}

TEST_P(EngineTest, DirectDeliveryAlwaysReplies) {
  ++sequence_;
  first_.push(batch({put(1, "k", "v")}, sequence_, 1), value_id(sequence_), ++instance_,
              DeliveryKind::kDirect);
  first_.poll();
  EXPECT_EQ(first_.answer(sequence_).status, CommandStatus::kOk);
}

TEST_P(EngineTest, LongRepliesTravelInSeveralFramesAndStreams) {
  const std::string big(40'000, 'x');
  decide({put(1, "big", big)});
  std::vector<TestCommand> reads(60, read("big"));
  const auto value = decide(reads);
  for (std::uint32_t i = 0; i < 60; ++i) EXPECT_EQ(first_.answer(value, i).bytes, big);
  EXPECT_GT(first_.count(WorkerCounter::kReplyStreams), 3u);
  EXPECT_EQ(first_.count(WorkerCounter::kReplyDropNoBuffer), 0u);
}

TEST(Engine, FullReplyRingStopsExecutionUntilThereIsRoom) {
  Replica replica(0, {.reply_ring = 2});
  for (std::uint64_t i = 1; i <= 5; ++i) {
    const TestCommand read{0, 1, to_bytes("?"), kJournal, kReadOnly};
    replica.push(plain_batch({read}, i), value_id(i), i);
    replica.engine().poll(0, 100);
  }
  EXPECT_EQ(replica.count(WorkerCounter::kExecuted), 3u) << "two in the ring, one waiting";
  EXPECT_EQ(replica.engine().poll(0, 100).work, 0u);
  EXPECT_GT(replica.count(WorkerCounter::kReplyRingFull), 0u);
  replica.poll();
  EXPECT_EQ(replica.answers.size(), 5u);
}

TEST_P(EngineTest, CopyIsAsOfItsCutAlthoughTheStateGrowsBeforeItIsRead) {
  for (std::uint64_t i = 1; i <= 40; ++i) decide({put(i, "key" + std::to_string(i), "old")});
  first_.ask_for_copy(instance_);
  for (std::uint64_t puts = 40; puts < 2'000;) {
    std::vector<TestCommand> commands;
    for (int i = 0; i < 40; ++i) {
      ++puts;
      commands.push_back(put(puts, "key" + std::to_string(puts - 40), std::string(1'000, 'v')));
      commands.back().acked_below = puts;
    }
    ++sequence_;
    first_.push(batch(commands, sequence_), value_id(sequence_), ++instance_);
    first_.poll();
  }
  Replica third(2, options_);
  ASSERT_TRUE(third.install_copy_of(first_));
  EXPECT_EQ(content_of(third.services), content_of(second_.services));
  EXPECT_NE(content_of(third.services), content_of(first_.services));
}

TEST(Engine, ImageOfAServiceThatIsTooLargeIsGivenUpAndExecutionGoesOn) {
  struct Large final : StateMachine {
    Reply execute(std::string_view /*command*/) override { return "done"; }
    void save(StateWriter& out) const override { out.put(text); }
    void load(StateReader& in) override { in.get(text); }
    std::string text = std::string(4U << 20U, 'x');
  };
  const auto make = [] { return std::make_unique<Large>(); };
  Replica replica(0, {}, make_service("large", kJournal, make, 1U << 20U));
  testing::internal::CaptureStderr();
  replica.ask_for_copy(0);
  EXPECT_FALSE(replica.take_copy());
  EXPECT_NE(testing::internal::GetCapturedStderr().find("raise memory_mb"), std::string::npos);
  EXPECT_EQ(replica.count(WorkerCounter::kSavesGivenUp), 1u);
  EXPECT_EQ(replica.count(WorkerCounter::kUnsavedServices), 1u << kJournal);
  replica.push(plain_batch({{0, 1, open_body(8, 8, false), kSystemService}}, 1), value_id(1), 1);
  replica.poll();
  EXPECT_EQ(replica.answer(1).status, CommandStatus::kOk);
}

TEST_P(EngineTest, HashesAreTakenAtTheInstanceAskedFor) {
  const auto target = Instance{instance_ + 2};
  const auto ticket = first_.engine().ask_state_hashes(target);
  StateHashes hashes;
  decide({increment(1, "n")});
  EXPECT_FALSE(first_.engine().state_hashes(ticket, hashes));
  for (int i = 2; i < 5; ++i) {
    ++sequence_;
    first_.push(batch({increment(static_cast<std::uint64_t>(i), "n")}, sequence_),
                value_id(sequence_), ++instance_);
  }
  first_.poll();
  ASSERT_TRUE(first_.engine().state_hashes(ticket, hashes));
  EXPECT_EQ(hashes.executed, target);
  EXPECT_EQ(hashes.kept, hashes.recomputed);
}

TEST_P(EngineTest, BatchOfTheLargestSizeIsAnsweredWhole) {
  session_ = open(kCommandsPerBatchMax, 8, true);
  decide({put(1, "big", std::string(5'000, 'x'))});
  std::vector<TestCommand> commands;
  for (std::uint64_t i = 0; i < kCommandsPerBatchMax / 2; ++i) {
    commands.push_back(read("big"));
    commands.push_back({session_, i + 2, to_bytes("entry"), kJournal});
  }
  first_.answers.clear();
  decide(commands);
  EXPECT_EQ(first_.answers.size(), kCommandsPerBatchMax);
  expect_same_state();
}

TEST_P(EngineTest, EmptyBatchAndEmptyGroupAreExecuted) {
  decide({});
  EXPECT_EQ(raw(first_.engine().executed()), instance_);
  EXPECT_EQ(answer_to({session_, 1, atomic_body({}), kSystemService}), kv::kDone);
}

}  // namespace
}  // namespace annulus::statemachine
