// The memory limit as replicated state, and atomic groups at that limit.
#include "statemachine/execution/sequencer/replicated_limits.h"

#include "services/btree/btree.h"
#include "statemachine/conditional_group.h"
#include "tests/support/engine_fixture.h"

namespace annulus::statemachine {
namespace {

constexpr std::uint64_t kReserved = 100'000;

class LimitTest : public EachSetupFixture {
 protected:
  LimitTest() : EachSetupFixture({.limit_bytes = kReserved}) {}

  static TestCommand report(LimitAction action, std::uint32_t replica, std::uint64_t bytes) {
    const LimitCommand body{.action = action, .service = kKv, .replica = replica, .bytes = bytes};
    return {0, 0, system_body(body), kSystemService};
  }
  TestCommand write(Bytes body, std::uint8_t service = kKv) {
    ++last_;
    return {session_, last_, std::move(body), service, 0, last_};
  }
  TestCommand request(std::uint64_t bytes) {
    const LimitCommand body{.action = LimitAction::kRequest, .service = kKv, .bytes = bytes};
    return write(system_body(body), kSystemService);
  }
  static Bytes set(const std::string& key, std::size_t bytes) {
    return kv_body(kv::KvOp::kPut, key, std::string(bytes, 'v'));
  }
  TestCommand group(const std::vector<Bytes>& bodies, bool whole = true) {
    std::vector<std::pair<std::uint8_t, Bytes>> parts;
    parts.reserve(bodies.size());
    for (const Bytes& body : bodies) parts.emplace_back(kKv, body);
    Bytes body = atomic_body(parts);
    if (whole) make_all_or_nothing(*reinterpret_cast<AtomicHead*>(body.data()));
    return write(std::move(body), kSystemService);
  }
  std::uint64_t limit() { return first_.kv().room() + first_.kv().used_bytes(); }

  std::uint64_t last_ = 0;  // the sequence number of the last write
};
INSTANTIATE_FOR_EACH_SETUP(LimitTest);

TEST_P(LimitTest, IsTheSmallestOfTheReportsAndTheRequest) {
  decide({report(LimitAction::kInitialize, 1, 50'000)});
  decide({report(LimitAction::kInitialize, 2, 10'000)});
  EXPECT_EQ(limit(), 50'000U);
  decide({report(LimitAction::kReport, 2, 40'000)});
  decide({report(LimitAction::kReport, 1, 90'000)});
  EXPECT_EQ(limit(), 40'000U);
  EXPECT_EQ(status_of(request(40'001)), CommandStatus::kRefused);
  EXPECT_EQ(status_of(request(30'000)), CommandStatus::kOk);
  decide({report(LimitAction::kForget, 2, 0)});
  EXPECT_EQ(limit(), 30'000U);
  EXPECT_EQ(status_of(request(0)), CommandStatus::kOk);
  decide({report(LimitAction::kForget, 1, 0)});  // the last report stays
  EXPECT_EQ(limit(), 90'000U);
  expect_same_state();
}

TEST_P(LimitTest, IsPartOfTheStateHash) {
  const StateHashes before = first_.hashes();
  decide({report(LimitAction::kInitialize, 1, 50'000)});
  EXPECT_NE(first_.hashes().recomputed, before.recomputed);
}

TEST_P(LimitTest, NoClientCanReportForAReplica) {
  TestCommand forged = report(LimitAction::kReport, 1, 1);
  forged.session = session_;
  EXPECT_EQ(status_of(forged), CommandStatus::kMalformed);
  EXPECT_EQ(limit(), kReserved);
}

TEST_P(LimitTest, StoreOverALoweredLimitKeepsItsKeysAndOnlyShrinks) {
  decide({write(set("a", 5'000)), write(set("b", 5'000))});
  decide({request(1'000)});
  EXPECT_EQ(first_.kv().room(), 0U);
  EXPECT_EQ(status_of(write(set("c", 1))), CommandStatus::kNoSpace);
  EXPECT_EQ(status_of(write(kv_items(kv::KvOp::kMove, {"a", "z"}))), CommandStatus::kNoSpace);
  EXPECT_EQ(value_of("a").size(), 5'000U);
  EXPECT_EQ(status_of(write(set("b", 10))), CommandStatus::kOk);
  expect_same_state();
}

TEST_P(LimitTest, ComesBackFromACopyOfTheState) {
  decide({report(LimitAction::kInitialize, 1, 3'000)});
  Replica third(0, options_);
  ASSERT_TRUE(third.take_state_of(first_));
  const Bytes bytes = batch({write(set("a", 5'000))}, sequence_ + 1);
  const std::uint64_t value = decide_bytes(bytes);
  third.push(bytes, value_id(value), instance_);
  third.poll();
  EXPECT_EQ(third.answer(value).status, CommandStatus::kNoSpace);
  expect_same_state(first_, third);
}

// A merge can leave a state that is far above the limit.
TEST_P(LimitTest, OverfullStateIsLoadedOnlyByAReplicaThatHasMemoryForTheLimit) {
  decide({report(LimitAction::kInitialize, 1, kReserved)});
  for (int i = 0; i < 16; ++i) decide({write(set("key" + std::to_string(i), kReserved / 20))});
  auto smaller = options_;
  smaller.limit_bytes = kReserved / 3;
  EXPECT_FALSE(Replica(0, smaller).take_state_of(first_));
  decide({report(LimitAction::kReport, 1, kReserved / 3)});
  Replica third(0, smaller);
  ASSERT_TRUE(third.take_state_of(first_));
  expect_same_state(first_, third);
}

TEST_P(LimitTest, ChangeAppliesBetweenTheCommandsAroundIt) {
  const std::uint64_t value = decide({write(set("a", 5'000)), request(1'000),
                                      write(set("b", 5'000)), request(0), write(set("c", 5'000))});
  EXPECT_EQ(first_.answer(value, 0).status, CommandStatus::kOk);
  EXPECT_EQ(first_.answer(value, 2).status, CommandStatus::kNoSpace);
  EXPECT_EQ(first_.answer(value, 4).status, CommandStatus::kOk);
  expect_same_state();
}

TEST_P(LimitTest, RepeatedRequestIsAnsweredAndNotExecuted) {
  const TestCommand first = request(1'000);
  TestCommand second = request(2'000);
  second.acked_below = 1;
  decide({first, second});
  EXPECT_EQ(status_of(first), CommandStatus::kOk);
  EXPECT_EQ(limit(), 2'000U);
}

TEST_P(LimitTest, ReplicaWithTooLittleMemoryExitsInsteadOfRefusing) {
  decide({report(LimitAction::kInitialize, 1, 8U << 20)});
  for (const char* key : {"a", "b"})
    EXPECT_EQ(status_of(write(set(key, 40'000))), CommandStatus::kOk);
  EXPECT_EXIT(decide({write(set("c", 40'000))}), testing::ExitedWithCode(1), "to at least 8 ");
}

TEST_P(LimitTest, ReplicaThatReplayedAnOldLogUnderAnotherLimitExits) {
  decide({write(set("a", 100))});
  EXPECT_EXIT(decide({report(LimitAction::kInitialize, 1, 8U << 20)}), testing::ExitedWithCode(1),
              "Start it with memory_mb = 8,");
}

TEST_P(LimitTest, GroupIsExecutedWholeOrNotAtAll) {
  decide({request(1'000), write(set("old", 500))});
  const std::vector<Bytes> replace{set("new", 800), kv_body(kv::KvOp::kRemove, "old")};
  EXPECT_EQ(status_of(group(replace)), CommandStatus::kNoSpace);
  EXPECT_EQ(value_of("old").size(), 500U);
  // The logs of earlier releases hold groups without the mark, and must keep their results.
  EXPECT_EQ(status_of(group(replace, false)), CommandStatus::kOk);
  EXPECT_EQ(first_.kv().used_bytes(), 0U);
}

TEST_P(LimitTest, GroupThatWritesToOneLargeValueOrCopiesSmallOnesFits) {
  const Bytes bit = kv_body(kv::KvOp::kWriteBit, "bits", "", std::int64_t{8} * 30'000);
  EXPECT_EQ(status_of(group(std::vector<Bytes>(100, bit))), CommandStatus::kOk);
  const auto copy = [](const char* to) { return kv_items(kv::KvOp::kCopy, {"bits", to}); };
  EXPECT_EQ(status_of(group({copy("a"), copy("b"), copy("c")})), CommandStatus::kNoSpace);
  EXPECT_EQ(status_of(group({copy("a"), copy("b")})), CommandStatus::kOk);
  EXPECT_EQ(value_of("b").size(), 30'001U);
}

/// Whatever the group, no part of an admitted one is refused, and the limit holds.
TEST_P(LimitTest, NoPartOfARandomGroupIsRefused) {
  decide({request(6'000)});
  std::uint64_t random = 1;
  const auto below = [&](std::uint64_t end) {
    random = random * 6'364'136'223'846'793'005U + 1;
    return (random >> 33) % end;
  };
  const auto key = [&] { return std::string(1 + 20 * below(8), 'k'); };
  const auto command = [&]() -> Bytes {
    const std::string value(below(900), 'v');
    switch (below(8)) {
      case 0:
        return set(key(), value.size());
      case 1:
        return kv_body(kv::KvOp::kAppend, key(), value);
      case 2:
        return kv_body(kv::KvOp::kWriteRange, key(), "x", std::ssize(value));
      case 3:
        return kv_items(below(2) == 0 ? kv::KvOp::kCopy : kv::KvOp::kMove, {key(), key()});
      case 4:
        return kv_items(kv::KvOp::kPutMany, {key(), value, key(), ""});
      case 5:
        return kv_body(kv::KvOp::kIncrement, key(), "", 1);
      default:
        return kv_body(kv::KvOp::kRemove, key());
    }
  };
  int refused = 0;
  for (int round = 0; round < 400; ++round) {
    std::vector<Bytes> bodies(1 + below(6));
    std::ranges::generate(bodies, command);
    refused += status_of(group(bodies)) == CommandStatus::kNoSpace ? 1 : 0;
    ASSERT_EQ(first_.kv().refusals(), 0U) << round;
    ASSERT_LE(first_.kv().used_bytes(), 6'000U);
  }
  EXPECT_GT(refused, 20);
  EXPECT_LT(refused, 380);
}

TEST(LimitReports, FollowAProbeAndDropReplicasThatLeft) {
  kv::KvService store({.service = kKv, .limit_bytes = kReserved});
  std::vector<LimitEntry> entries;
  ReplicatedLimits limits({.reports = true, .replicas = {NodeId{1}, NodeId{2}}, .logs = false},
                          NodeId{1}, {nullptr, &store}, entries);
  dataplane::SpscRing<consensus::Proposal> proposals(4);
  InternalProposal own(NodeId{1}, 1, proposals);
  std::span<const std::byte> reply;
  // Executes what the replica proposes, and returns how many commands that was.
  const auto order_proposal = [&] {
    limits.propose(own, 0);
    own.poll(0);
    std::uint32_t count = 0;
    consensus::Proposal proposal;
    if (!proposals.pop(proposal)) return count;
    own.forget();
    std::vector<Command> commands(kCommandsPerBatchMax);
    EXPECT_TRUE(parse_batch(proposal.payload.bytes(), commands, count));
    for (std::uint32_t i = 0; i < count; ++i)
      limits.execute(*limits.parse(commands[i]), true, reply);
    return count;
  };
  EXPECT_TRUE(limits.awaited());
  limits.execute({.action = LimitAction::kInitialize, .service = kKv, .replica = 3, .bytes = 500},
                 false, reply);
  EXPECT_FALSE(limits.awaited());
  EXPECT_EQ(order_proposal(), 1U);
  EXPECT_EQ(store.room(), 500U);
  EXPECT_EQ(order_proposal(), 2U);
  EXPECT_EQ(store.room(), kReserved);
  EXPECT_EQ(order_proposal(), 0U);
}

TEST(BtreeLimit, CountsGroupsAndOnlyShrinksOverALoweredLimit) {
  btree::BtreeService service({.service = 2, .limit_bytes = 10'000});
  const auto insert = [](std::size_t bytes) {
    const Bytes value(bytes);
    const btree::BtreeRequest request{.op = btree::BtreeOp::kInsert, .key = 1, .value = value};
    Bytes body(body_bytes(request));
    encode(request, body);
    return body;
  };
  const auto execute = [&](const Bytes& body) {
    std::array<std::byte, kReplyBytesLeast> memory;
    std::array<Replies::Entry, 1> entries;
    Replies replies(memory, entries, kReplyBytesLeast);
    const Command command{nullptr, body};
    service.execute({&command, 1}, replies);
    return entries[0].status;
  };
  const Bytes large = insert(1'000);
  EXPECT_TRUE(service.has_room_for(std::vector<AtomicCommand>(9, {2, large}), Rules{}));
  EXPECT_FALSE(service.has_room_for(std::vector<AtomicCommand>(10, {2, large}), Rules{}));
  EXPECT_EQ(execute(insert(900)), CommandStatus::kOk);
  const std::uint64_t used = service.used_bytes();
  service.set_limit(100);
  EXPECT_EQ(service.used_bytes(), used);
  EXPECT_EQ(service.room(), 0U);
  EXPECT_EQ(execute(large), CommandStatus::kNoSpace);
  EXPECT_EQ(execute(insert(500)), CommandStatus::kOk);
}

}  // namespace
}  // namespace annulus::statemachine
