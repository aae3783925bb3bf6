// A named session stops at the write that meets the memory limit, on every replica alike.
#include "statemachine/conditional_group.h"
#include "tests/support/engine_fixture.h"
#include "tests/support/redis_body.h"
#include "tests/support/self_limited.h"

namespace annulus::statemachine {
namespace {

class NameStopperTest : public EachSetupFixture {
 protected:
  using Statuses = std::vector<CommandStatus>;
  using enum CommandStatus;
  static constexpr std::size_t kLarge = 50'000;  // The store has room for one such value.

  NameStopperTest()
      : EachSetupFixture({.speculate = Speculate::kEverything, .limit_bytes = 90'000}) {}

  void raise_level(std::uint16_t level = first_level_with(&Rules::stops_names_when_full)) {
    ++instance_;
    for (Replica* replica : {&first_, &second_}) {
      replica->push_upgrade(consensus::Versions::at_level(level), instance_);
    }
  }
  TestCommand open_request() {
    const auto kind = static_cast<std::uint8_t>(SystemCommand::kOpenNamedSession);
    Bytes body = system_body(OpenNamedSession{{kind, 1, 64, 64}, named_});
    body.push_back(std::byte{'n'});
    return {0, ++opened_, body, kSystemService};
  }
  /// Returns the name's number.
  std::uint64_t take_opened(const Answer& answer) {
    EXPECT_EQ(answer.status, kOk);
    const auto opened = kv::decode_as<NamedSession>(kv::bytes(answer.bytes));
    named_ = opened.id;
    writes_ = 0;
    return opened.last_executed;
  }
  std::uint64_t open_name() { return take_opened(answer_to(open_request())); }

  TestCommand write(Bytes body, std::uint8_t service = kKv) {
    return {named_, ++writes_, std::move(body), service};
  }
  TestCommand small() { return write(kv_body(kv::KvOp::kIncrement, "count", "", 1)); }
  TestCommand large(const std::string& key) {
    return write(kv_body(kv::KvOp::kPut, key, std::string(kLarge, 'x')));
  }
  TestCommand number(std::uint64_t first) {
    const auto kind = static_cast<std::uint8_t>(SystemCommand::kNumberWrites);
    return write(system_body(NumberWrites{{kind, {}}, first}), kSystemService);
  }
  Statuses statuses_of(std::uint64_t value, std::size_t count) const {
    Statuses statuses;
    for (std::uint32_t i = 0; i < count; ++i) statuses.push_back(first_.answer(value, i).status);
    return statuses;
  }
  Statuses run(const std::vector<TestCommand>& commands) {
    return statuses_of(decide(commands), commands.size());
  }

  std::uint64_t named_ = 0;
  std::uint64_t writes_ = 0;
};
INSTANTIATE_FOR_EACH_SETUP(NameStopperTest);

TEST_P(NameStopperTest, ARefusedWriteCountsBelowTheLevel) {
  raise_level(first_level_with(&Rules::stops_names_when_full) - 1);
  open_name();
  EXPECT_EQ(run({large("a"), large("b"), small()}), (Statuses{kOk, kNoSpace, kOk}));
  EXPECT_EQ(open_name(), 3U);
}

TEST_P(NameStopperTest, NothingBehindARefusedWriteIsExecuted) {
  raise_level();
  open_name();
  const std::vector<TestCommand> commands{small(), large("a"), large("b"), small(),
                                          put(1, "other", "session")};
  const Statuses expected{kOk, kOk, kNameStopped, kNoSuchSession, kOk};
  EXPECT_EQ(run(commands), expected);
  EXPECT_EQ(run({small()}), Statuses{kNoSuchSession});
  EXPECT_EQ(run(commands), expected) << "a repetition gets the same answers";
  EXPECT_EQ(value_of("count"), "1");
  expect_same_state();

  EXPECT_EQ(open_name(), 2U);
  EXPECT_EQ(run({large("b")}), Statuses{kNameStopped});
  EXPECT_EQ(status_of({session_, 2, kv_body(kv::KvOp::kRemove, "a")}), kOk);
  EXPECT_EQ(open_name(), 2U);
  EXPECT_EQ(run({large("b"), small()}), (Statuses{kOk, kOk}));
  EXPECT_EQ(open_name(), 4U);
}

TEST_P(NameStopperTest, TheNumberIsThatBeforeTheRefusedWriteWhateverGapsFollow) {
  raise_level();
  open_name();
  run({number(10), large("a"), number(20), large("b"), number(30), small()});
  EXPECT_EQ(open_name(), 10U);
  run({number(40), small(), small(), large("b"), number(50), small()});
  EXPECT_EQ(open_name(), 41U);
  EXPECT_EQ(value_of("count"), "2");
}

TEST_P(NameStopperTest, ACommandThatEndsTheHolderWaitsForTheWritesOfItsBatch) {
  raise_level();
  open_name();
  const SystemHead close{static_cast<std::uint8_t>(SystemCommand::kCloseName), {}};
  EXPECT_EQ(run({large("a"), large("b"), write(system_body(close), kSystemService)}),
            (Statuses{kOk, kNameStopped, kNoSuchSession}));
  EXPECT_EQ(open_name(), 1U);
  EXPECT_EQ(take_opened(first_.answer(decide({small(), large("b"), open_request()}), 2)), 2U);
}

TEST_P(NameStopperTest, AGroupAndALongCommandStopTheSessionToo) {
  raise_level();
  open_name();
  run({large("a")});
  const Bytes put_large = kv_body(kv::KvOp::kPut, "b", std::string(kLarge, 'x'));
  Bytes group = atomic_body({{kKv, kv_body(kv::KvOp::kRemove, "a")}, {kKv, put_large}});
  make_all_or_nothing(*reinterpret_cast<AtomicHead*>(group.data()));
  EXPECT_EQ(run({write(group, kSystemService), small()}), (Statuses{kNameStopped, kNoSuchSession}));
  EXPECT_EQ(open_name(), 1U);
  EXPECT_EQ(run(in_pieces(write(put_large), 32'768)).back(), kNameStopped);
  EXPECT_EQ(open_name(), 1U);
}

TEST_P(NameStopperTest, ACopyOfTheStateHasTheStop) {
  raise_level();
  open_name();
  run({large("a"), large("b")});
  Replica restarted(0, options_);
  ASSERT_TRUE(restarted.take_state_of(first_));
  expect_same_state(first_, restarted);
  restarted.push(batch({small()}, 99), value_id(99), instance_ + 1);
  restarted.poll();
  EXPECT_EQ(restarted.answer(99).status, kNoSuchSession);
  EXPECT_EQ(restarted.sessions().last_executed(named_), 1U);
}

TEST_P(NameStopperTest, NoWriteIsExecutedEarlyBehindOneThatMayBeRefused) {
  raise_level();
  open_name();
  const std::vector<Bytes> batches{batch({large("a")}, 101), batch({large("b")}, 102),
                                   batch({small()}, 103)};
  for (const DeliveryKind kind : {DeliveryKind::kProposed, DeliveryKind::kDecided}) {
    for (std::size_t i = 0; i < batches.size(); ++i) {
      first_.push(batches[i], value_id(101 + i), instance_ + 1 + i, kind);
    }
    first_.poll();
  }
  EXPECT_EQ(first_.answer(102).status, kNameStopped);
  EXPECT_EQ(first_.answer(103).status, kNoSuchSession);
  EXPECT_EQ(first_.sessions().last_executed(named_), 1U);
}

// The script outgrows its guess, and takes the memory that the later batches would have been given.
TEST_P(NameStopperTest, AWriteBehindAGuessedScriptStopsTheSession) {
  raise_level();
  open_name();
  const auto script = [this](std::uint64_t sequence, const char* bytes) {
    const char* const text = "redis.call('set', ARGV[1], ('x'):rep(ARGV[2]))";
    return TestCommand{session_, sequence, redis_body({"eval", text, "1", "k", "k", bytes})};
  };
  for (std::uint64_t sequence = 1; sequence <= 4; ++sequence) decide({script(sequence, "1")});
  const Bytes medium = kv_body(kv::KvOp::kPut, "b", std::string(8'000, 'x'));
  first_.push(batch({script(5, "85000")}, 101), value_id(101), ++instance_);
  first_.push(batch({write(medium)}, 102), value_id(102), ++instance_);
  first_.push(batch({small()}, 103), value_id(103), ++instance_);
  first_.poll();
  EXPECT_EQ(first_.answer(102).status, kNameStopped);
  EXPECT_EQ(first_.answer(103).status, kNoSuchSession);
}

TEST_P(NameStopperTest, AServiceThatChecksItsOwnLimitStopsTheSession) {
  Replica replica(0, options_, std::make_unique<SelfLimited<Service>>());
  replica.push_upgrade(consensus::Versions::at_level(consensus::kNewestLevel), 1);
  replica.push(batch({open_request()}, 1), value_id(1), 2);
  replica.poll();
  take_opened(replica.answer(1));
  replica.push(batch({write(to_bytes("a"), kJournal), write(to_bytes("!"), kJournal)}, 2),
               value_id(2), 3);
  replica.push(batch({small()}, 3), value_id(3), 4);
  replica.poll();
  EXPECT_EQ(replica.answer(2, 1).status, kNameStopped);
  EXPECT_EQ(replica.answer(2, 1).bytes, "") << "a longer answer could become kReplyDropped";
  EXPECT_EQ(replica.answer(3).status, kNoSuchSession);
  EXPECT_EQ(replica.sessions().last_executed(named_), 1U);
}

// Only some replicas may execute such a batch alone, and the others could not stop the session.
TEST_P(NameStopperTest, ARefusalCountsIfTheDeclaredGrowthFits) {
  Replica replica(0, options_, std::make_unique<OwnedSelfLimited>());
  replica.push_upgrade(consensus::Versions::at_level(consensus::kNewestLevel), 1);
  replica.push(batch({open_request()}, 1), value_id(1), 2);
  replica.poll();
  take_opened(replica.answer(1));
  replica.push(batch({large("a"), write(to_bytes("!"), kJournal), large("a")}, 2), value_id(2), 3);
  replica.poll();
  EXPECT_EQ(replica.answer(2, 1).status, kNoSpace);
  EXPECT_EQ(replica.answer(2, 2).status, kOk);
  EXPECT_EQ(replica.sessions().last_executed(named_), 3U);
}

}  // namespace
}  // namespace annulus::statemachine
