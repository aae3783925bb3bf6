// A write to several groups of replicas is executed by all of them or by none.
#include <gtest/gtest.h>

#include <deque>

#include "services/kv/eviction/eviction_protocol.h"
#include "services/kv/kv_tag.h"
#include "statemachine/batch/stream_mask.h"
#include "statemachine/conditional_group.h"
#include "statemachine/sessions/session_names.h"
#include "tests/support/engine_fixture.h"
#include "tests/support/redis_body.h"

namespace annulus::statemachine {
namespace {

/// Three groups of one replica each hold the partitions 0, 1, and 2 and 3. The test is their client
/// and their coordinator.
class CreditTest : public testing::TestWithParam<EngineSetup> {
 protected:
  static constexpr std::uint64_t kLimit = 1U << 20U;
  static constexpr std::uint64_t kLedgerLimit = 1'000;
  static constexpr auto kUnanswered = CommandStatus::kOutcomeUnknown;

  explicit CreditTest(std::uint16_t level = consensus::kNewestLevel) {
    ++instance_;
    for (const std::uint64_t held : {0b0001, 0b0010, 0b1100}) {
      Replica& added = add_replica();
      added.push_upgrade(consensus::Versions::at_level(level), instance_);
      added.exchange.partitions().assign({consensus::PartitionMask{held}, 0b0110});
    }
    order_proposals();
    session_ = id_in(decide({{0, 1, open_body(1'024, 64, true), kSystemService}}));
  }
  ~CreditTest() override {
    for (Replica& each : groups_) {
      EXPECT_EQ(each.hashes().kept, each.hashes().recomputed);
      EXPECT_TRUE(std::ranges::equal(std::as_bytes(credit_of(each).accounts()),
                                     std::as_bytes(credit_of(groups_[0]).accounts())));
    }
  }

  Replica& add_replica() {
    return groups_.emplace_back(static_cast<std::uint16_t>(groups_.size()),
                                ReplicaOptions{.workers = GetParam().workers,
                                               .execution = GetParam().execution,
                                               .speculate = Speculate::kEverything,
                                               .limit_bytes = kLimit,
                                               .partitions = 4,
                                               .reports_memory = true},
                                std::make_unique<Ledger>(kJournal, kLedgerLimit));
  }
  static const SharedCredit& credit_of(Replica& replica) {
    return replica.engine().state().engine.credit;
  }
  std::uint64_t id_in(std::uint64_t value) {
    const Answer answer = groups_[0].answer(value);
    EXPECT_EQ(answer.status, CommandStatus::kOk);
    return static_cast<std::uint64_t>(kv::decode_integer(kv::bytes(answer.bytes).first(8)));
  }

  void push_to_all(const Bytes& batch) {
    const auto& header = *reinterpret_cast<const BatchHeader*>(batch.data());
    ++instance_;
    for (Replica& each : groups_) {
      each.pushed_mask = consensus::PartitionMask{header.mask.get()};
      each.push(batch, {NodeId{header.proposer.get()}, header.epoch, header.sequence}, instance_);
      each.poll(now_);
    }
  }
  /// Lets time pass, and orders what the replicas propose until they are content.
  void order_proposals() {
    for (bool is_quiet = false; !std::exchange(is_quiet, true);) {
      now_ += 10 * kMillisecond;
      for (Replica& each : groups_) {
        each.poll(now_);
        const consensus::Proposal* const proposal = each.proposals.front();
        if (proposal == nullptr) continue;
        const Bytes batch(proposal->payload.bytes().begin(), proposal->payload.bytes().end());
        each.proposals.pop();
        push_to_all(batch);
        is_quiet = false;
      }
    }
  }
  Bytes next_batch(const std::vector<TestCommand>& commands, bool is_indexed) {
    Bytes batch = plain_batch(commands, ++values_, kAnyReplica);
    reinterpret_cast<BatchHeader*>(batch.data())->mask = raw(stream_mask(consensus::kAllSlices, 0));
    return is_indexed ? with_index(std::move(batch)) : batch;
  }
  std::uint64_t decide(const std::vector<TestCommand>& commands) {
    push_to_all(next_batch(commands, GetParam().indexed));
    return values_;
  }
  TestCommand write(Bytes body, std::uint8_t service = kKv) {
    ++writes_;
    return {session_, writes_, std::move(body), service, 0, writes_ - (writes_ - 1) % 512};
  }
  /// Sends the commands until they need no more credit, as a client does.
  std::uint64_t send(const std::vector<TestCommand>& commands) {
    for (int attempt = 0; attempt < 4; ++attempt) {
      const std::uint64_t value = decide(commands);
      if (!is_sent_back(value, commands.size())) return value;
      order_proposals();
    }
    ADD_FAILURE() << "the commands still wait for credit";
    return values_;
  }
  bool is_sent_back(std::uint64_t value, std::size_t commands = 1) {
    const auto count = static_cast<std::uint32_t>(commands);
    for (std::uint32_t i = 0; i < count; ++i) {
      if (groups_[0].answer(value, i).status == kOtherTagRules) return true;
    }
    return false;
  }
  /// By group.
  std::vector<CommandStatus> statuses(std::uint64_t value, std::uint32_t command = 0) {
    std::vector<CommandStatus> all;
    for (const Replica& each : groups_) all.push_back(each.answer(value, command).status);
    return all;
  }

  static std::string key_in(std::uint64_t partition, const std::string& stem) {
    for (int i = 0;; ++i) {
      std::string key = stem + std::to_string(i);
      if (kv::hash_with_class_of_tag(kv::bytes(key)) >> 62U == partition) return key;
    }
  }
  TestCommand mset(std::size_t value_bytes) {
    const std::string value(value_bytes, 'v');
    return write(kv_items(kv::KvOp::kPutMany, {first_, value, second_, value}));
  }
  TestCommand transaction(const GroupParts& parts) {
    Bytes group = atomic_body(parts);
    make_all_or_nothing(*reinterpret_cast<AtomicHead*>(group.data()));
    return write(std::move(group), kSystemService);
  }
  bool has(std::size_t group, const std::string& key) {
    const std::uint64_t value = decide({{session_, 1, redis_body({"TYPE", key}), kKv, kReadOnly}});
    EXPECT_EQ(groups_[group].answer(value).status, CommandStatus::kOk);
    return groups_[group].answer(value).bytes != "+none\r\n";
  }
  /// Leaves the group less than 100 bytes, without ordering its reports.
  void fill(std::size_t group) {
    for (const std::size_t bytes : {60'000, 2'000, 10}) {
      for (CommandStatus status{}; status == CommandStatus::kOk;) {
        const std::string key = key_in(group, "fill" + std::to_string(writes_) + "-");
        const Bytes put = kv_body(kv::KvOp::kPut, key, std::string(bytes, 'f'));
        status = statuses(decide({write(put)}))[group];
      }
    }
  }

  const std::string first_ = key_in(0, "a");
  const std::string second_ = key_in(1, "b");
  std::deque<Replica> groups_;
  Nanos now_ = 0;
  std::uint64_t instance_ = 0;
  std::uint64_t values_ = 0;
  std::uint64_t session_ = 0;
  std::uint64_t writes_ = 0;
};
INSTANTIATE_FOR_EACH_SETUP(CreditTest);

TEST_P(CreditTest, AGroupThatHasFilledUpSinceItsOfferExecutesAnAdmittedWrite) {
  fill(1);
  const std::uint64_t value = decide({mset(1'000)});
  EXPECT_EQ(statuses(value), (std::vector{CommandStatus::kOk, CommandStatus::kOk, kUnanswered}));
  EXPECT_TRUE(has(0, first_) && has(1, second_));
  EXPECT_GT(groups_[1].kv().used_bytes(), kLimit);
}

TEST_P(CreditTest, AGroupThatHasFilledUpExecutesAnAdmittedLongWrite) {
  fill(1);
  EXPECT_EQ(statuses(decide(in_pieces(mset(20'000), 32'768)), 2)[1], CommandStatus::kOk);
  EXPECT_TRUE(has(1, second_));
}

TEST_P(CreditTest, AReplicaThatSpeculatesSpendsTheSameCredit) {
  const Bytes batch = next_batch({mset(1'000)}, true);
  groups_[0].pushed_mask = stream_mask(consensus::kAllSlices, 0);
  groups_[0].push(batch, value_id(values_), instance_ + 1, DeliveryKind::kProposed);
  groups_[0].poll(now_);
  push_to_all(batch);
  for (Replica& each : groups_) EXPECT_GT(credit_of(each).find(kKv)->spent, 2'000U);
}

TEST_P(CreditTest, AWriteNeedsCreditAlthoughItsClientHasPutItsKeysIntoOneClass) {
  fill(1);
  Bytes batch = next_batch({mset(1'000)}, true);
  const EditableIndex index(batch);
  index.entries[0].key_class = raw(class_id(kKv, 0));
  index.footer->undeclared = IndexFooter::kHashTags;
  push_to_all(batch);
  EXPECT_TRUE(has(0, first_) && has(1, second_));
}

TEST_P(CreditTest, AllGroupsTreatAWrongIndexAlike) {
  const TestCommand unbounded = transaction(
      {{kKv, redis_body({"LPOP", first_, "2"})}, {kKv, redis_body({"LPOP", second_, "2"})}});
  Bytes batch = next_batch({unbounded, mset(1'000)}, true);
  EditableIndex(batch).entries[1].key_class = raw(class_id(kKv, 0));
  push_to_all(batch);
  EXPECT_EQ(credit_of(groups_[2]).find(kKv)->spent.get(),
            credit_of(groups_[0]).find(kKv)->spent.get());
}

TEST_P(CreditTest, AFullGroupJudgesAWriteToItsOwnPartitionsByItself) {
  const auto overwrite = [this] {
    const std::string value(500, 'v');
    return statuses(
        send({transaction({{kKv, kv_body(kv::KvOp::kPut, key_in(2, "c"), value)},
                           {kKv, kv_body(kv::KvOp::kPut, key_in(3, "d"), value)}})}))[2];
  };
  overwrite();
  fill(2);
  order_proposals();
  EXPECT_EQ(overwrite(), CommandStatus::kOk);
}

TEST_P(CreditTest, AFullGroupOffersWhatItMayEvict) {
  const auto rule = kv::EvictionRule().changed_to(kv::EvictionPolicy::kAllKeysRandom, false);
  fill(1);
  decide({write(to_bytes(kv::body_of({.op = kv::KvOp::kSetEviction, .first = rule.bits})))});
  order_proposals();
  EXPECT_EQ(statuses(send({mset(1'000)}))[1], CommandStatus::kOk);
  EXPECT_LE(groups_[1].kv().used_bytes(), kLimit);
}

TEST_P(CreditTest, AFullGroupTakesItsOfferBackAndAllRefuse) {
  fill(1);
  order_proposals();
  const TestCommand refused = mset(1'000);
  const std::vector all_refuse{CommandStatus::kNoSpace, CommandStatus::kNoSpace, kUnanswered};
  EXPECT_EQ(statuses(send({refused})), all_refuse);
  EXPECT_EQ(statuses(decide({refused})), all_refuse) << "a duplicate gets the same answer";
  EXPECT_FALSE(has(0, first_) || has(1, second_));
}

TEST_P(CreditTest, AnOldOfferRefusesNothing) {
  fill(1);
  order_proposals();
  EXPECT_EQ(statuses(send({mset(1'000)}))[0], CommandStatus::kNoSpace);
  decide({write(kv_body(kv::KvOp::kClear, ""))});
  EXPECT_EQ(statuses(send({mset(1'000)}))[0], CommandStatus::kOk);
}

TEST_P(CreditTest, AFullGroupDoesNotStopWritesToOthersOrRemovals) {
  decide({write(redis_body({"ZADD", key_in(2, "z"), "1", "job"}))});
  fill(2);
  order_proposals();
  EXPECT_EQ(statuses(decide({mset(1'000)}))[0], CommandStatus::kOk);
  const std::string list = key_in(0, "list");
  decide({transaction({{kKv, redis_body({"ZREM", key_in(2, "z"), "job"})},
                       {kKv, redis_body({"LPUSH", list, "job"})}})});
  EXPECT_TRUE(has(0, list) && !has(2, key_in(2, "z")));
}

TEST_P(CreditTest, ATransactionThatMovesAJobToAFullGroupChangesNeither) {
  const std::string scheduled = key_in(0, "scheduled");
  const std::string ready = key_in(1, "ready");
  decide({write(redis_body({"ZADD", scheduled, "1", "job"}))});
  fill(1);
  order_proposals();
  const std::uint64_t value =
      send({transaction({{kKv, redis_body({"ZREM", scheduled, "job"})},
                         {kKv, redis_body({"LPUSH", ready, std::string(200, 'j')})}})});
  EXPECT_EQ(statuses(value)[0], CommandStatus::kNoSpace);
  EXPECT_TRUE(has(0, scheduled) && !has(1, ready));
}

TEST_P(CreditTest, AFullGroupAdmitsWhatMayUseItsHeadroom) {
  decide({mset(10)});
  fill(1);
  order_proposals();
  GroupParts parts;
  for (int i = 0; i < 20; ++i) {
    const std::string& key = i % 2 == 0 ? first_ : second_;
    parts.emplace_back(kKv, to_bytes(kv::body_of({.op = kv::KvOp::kExpire,
                                                  .flags = kv::kUsesHeadroom,
                                                  .key = kv::bytes(key),
                                                  .last = 1'000'000})));
  }
  EXPECT_EQ(statuses(decide({transaction(parts)}))[1], CommandStatus::kOk);
}

TEST_P(CreditTest, ATransactionMayUseTheHeadroomOnlyIfAllOfItsWritesMay) {
  fill(1);
  order_proposals();
  const Bytes expire = to_bytes(kv::body_of(
      {.op = kv::KvOp::kExpire, .flags = kv::kUsesHeadroom, .key = kv::bytes(first_), .last = 1}));
  const Bytes put = kv_body(kv::KvOp::kPut, second_, std::string(200, 'v'));
  const TestCommand mixed = transaction({{kKv, expire}, {kKv, put}, {kKv, expire}});
  EXPECT_EQ(statuses(send({mixed}))[1], CommandStatus::kNoSpace);
}

TEST_P(CreditTest, WritesThatOutrunTheCreditWaitAndKeepTheirOrder) {
  std::vector<TestCommand> burst;
  for (int i = 0; i < 3; ++i) burst.push_back(mset(30'000));
  const TestCommand later = write(kv_body(kv::KvOp::kRemove, first_));
  EXPECT_FALSE(is_sent_back(decide({burst[0], burst[1]}), 2));
  EXPECT_TRUE(is_sent_back(decide({burst[2]})));
  EXPECT_TRUE(is_sent_back(decide({later}))) << "its client need not wait for a timeout";
  EXPECT_TRUE(has(0, first_));
  order_proposals();
  EXPECT_EQ(statuses(decide({burst[2], later}), 1)[0], CommandStatus::kOk);
  EXPECT_TRUE(!has(0, first_) && has(1, second_));
}

TEST_P(CreditTest, AWriteIsRefusedIfWritesToOtherGroupsUseUpEachSmallOffer) {
  fill(1);
  decide({write(kv_body(kv::KvOp::kRemove, key_in(1, "fill0-")))});
  const std::uint64_t other = id_in(decide({{0, 2, open_body(64, 64, true), kSystemService}}));
  const std::string value(25'000, 'v');
  const Bytes elsewhere =
      kv_items(kv::KvOp::kPutMany, {key_in(2, "c"), value, key_in(3, "d"), value});
  const TestCommand starved = mset(10'000);
  order_proposals();
  for (std::uint64_t round = 1; round <= SharedCredit::kRequestsMax + 1; ++round) {
    ASSERT_EQ(statuses(decide({{other, round, elsewhere}}))[2], CommandStatus::kOk);
    const bool is_last = round > SharedCredit::kRequestsMax;
    ASSERT_EQ(statuses(decide({starved}))[0], is_last ? CommandStatus::kNoSpace : kOtherTagRules);
    order_proposals();
  }
  EXPECT_EQ(statuses(send({mset(10'000)}))[0], CommandStatus::kOk);
}

TEST_P(CreditTest, AdmittedWritesFreeTheGarbageOfAFlush) {
  // A flush leaves garbage only in a class that has keys of another database.
  const std::string tag = "{" + second_ + "}";
  // The test's indexer does not know hash tags.
  const auto decide_plain = [this](Bytes body) {
    push_to_all(next_batch({write(std::move(body))}, false));
  };
  decide_plain(kv_body(kv::KvOp::kPut, tag, "v"));
  decide_plain(redis_body({"MOVE", tag, "1"}));
  for (int i = 0; i < 450; ++i) {
    decide_plain(kv_body(kv::KvOp::kPut, tag + std::to_string(i), std::string(2'000, 'o')));
  }
  decide({write(kv_body(kv::KvOp::kClear, ""))});
  const kv::KvService& store = groups_[1].kv();
  ASSERT_GT(store.unfreed_bytes(), kLimit / 2);
  for (int i = 0; i < 40; ++i) {
    const std::string key = key_in(1, "new" + std::to_string(i) + "-");
    send({write(kv_items(kv::KvOp::kPutMany, {first_, "v", key, std::string(20'000, 'n')}))});
  }
  EXPECT_GT(store.used_bytes(), kLimit / 2);
  EXPECT_LT(store.used_bytes() + store.unfreed_bytes(), kLimit + kLimit / 8);
}

TEST_P(CreditTest, AFullGroupThatOnlyReadsDoesNotRefuseATransaction) {
  fill(1);
  const std::string list = key_in(0, "list");
  const std::uint64_t value =
      decide({transaction({{kKv, kv_body(kv::KvOp::kRead, second_)},
                           {kKv, redis_body({"LPUSH", list, std::string(200, 'j')})}})});
  EXPECT_EQ(statuses(value), (std::vector{CommandStatus::kOk, CommandStatus::kOk, kUnanswered}));
  EXPECT_TRUE(has(0, list));
}

TEST_P(CreditTest, ALongWriteBeyondTheUsualShareWaitsWithItsPieces) {
  const std::vector<TestCommand> pieces = in_pieces(mset(200'000), 65'536);
  for (const TestCommand& piece : std::span{pieces}.first(pieces.size() - 1)) decide({piece});
  EXPECT_TRUE(is_sent_back(decide({pieces.back()})));
  EXPECT_EQ(statuses(send({pieces.back()}))[1], CommandStatus::kOk);
  EXPECT_TRUE(has(0, first_) && has(1, second_));
}

TEST_P(CreditTest, OneRequestAnswersAWholePipelineToAFullGroup) {
  fill(1);
  order_proposals();
  std::vector<TestCommand> pipeline;
  for (int i = 0; i < 50; ++i) pipeline.push_back(mset(200));
  EXPECT_EQ(statuses(send(pipeline), 49)[0], CommandStatus::kNoSpace);
  EXPECT_EQ(credit_of(groups_[0]).find(kKv)->requests, 1U);
}

TEST_P(CreditTest, SettingManyBitsOfTheSameKeysIsChargedOnce) {
  GroupParts parts;
  for (int i = 0; i < 100; ++i) {
    parts.emplace_back(kKv,
                       kv_body(kv::KvOp::kWriteBit, i % 2 == 0 ? first_ : second_, "", 400'000));
  }
  EXPECT_EQ(statuses(decide({transaction(parts)}))[0], CommandStatus::kOk);
}

TEST_P(CreditTest, ATransactionWithARangeMayWriteInOnlyOneGroup) {
  const std::string list = key_in(2, "list");
  const GroupParts take{{kKv, redis_body({"LRANGE", list, "0", "-1"})},
                        {kKv, kv_body(kv::KvOp::kRemove, list)}};
  const auto take_and = [&](Bytes other) {
    decide({write(redis_body({"RPUSH", list, "job"}))});
    GroupParts parts = take;
    parts.emplace_back(kKv, std::move(other));
    return statuses(decide({transaction(parts)}));
  };
  const auto refused = CommandStatus::kOtherPartition;
  EXPECT_EQ(take_and(kv_body(kv::KvOp::kPut, first_, "v")),
            (std::vector{refused, kUnanswered, refused}));
  EXPECT_TRUE(has(2, list) && !has(0, first_));
  EXPECT_EQ(take_and(kv_body(kv::KvOp::kPut, key_in(3, "near"), "v"))[2], CommandStatus::kOk);
  EXPECT_EQ(take_and(kv_body(kv::KvOp::kRead, first_))[2], CommandStatus::kOk);
  EXPECT_FALSE(has(2, list));
}

// `import --follow` sends whatever its source has executed in such transactions.
TEST_P(CreditTest, ATransactionWithLocalConditionsNeedsNoBound) {
  TestCommand followed = transaction({{kKv, kv_body(kv::KvOp::kCount, "")},
                                      {kKv, redis_body({"LPOP", key_in(0, "list"), "2"})},
                                      {kKv, kv_body(kv::KvOp::kPut, second_, "v")}});
  auto& head = *reinterpret_cast<AtomicHead*>(followed.body.data());
  make_conditional(head);
  make_conditions_local(head);
  EXPECT_EQ(statuses(decide({followed})), std::vector(3, CommandStatus::kOk));
  EXPECT_TRUE(has(1, second_));
}

TEST_P(CreditTest, ALibraryIsLoadedInAllGroupsOrInNone) {
  const auto load = [this](const std::string& name) {
    const std::string code =
        "#!lua name=" + name + "\nredis.register_function('" + name + "', function() end)";
    return statuses(send({write(redis_body({"FUNCTION", "LOAD", code}))}));
  };
  EXPECT_EQ(load("one"), std::vector(3, CommandStatus::kOk));
  fill(1);
  order_proposals();
  EXPECT_EQ(load("two"), std::vector(3, CommandStatus::kNoSpace));
}

TEST_P(CreditTest, AServiceWithoutAReserveIsNeverTakenBeyondItsLimit) {
  const auto deposit = [](std::uint32_t amount) {
    return system_body(LedgerOrder{.op = LedgerOp::kDeposit, .amount = amount});
  };
  const auto deposit_and_put = [&](const std::string& key) {
    const TestCommand both =
        transaction({{kJournal, deposit(300)}, {kKv, kv_body(kv::KvOp::kPut, key, "v")}});
    return statuses(send({both}))[1];
  };
  EXPECT_EQ(deposit_and_put(second_), CommandStatus::kOk);
  // The test's clients take the service for a Journal, so this goes in a transaction too.
  EXPECT_EQ(statuses(decide({transaction(
                {{kJournal, deposit(600)}, {kKv, kv_body(kv::KvOp::kRead, first_)}})}))[0],
            CommandStatus::kOk);
  EXPECT_EQ(deposit_and_put(key_in(1, "other")), CommandStatus::kNoSpace);
  EXPECT_FALSE(has(1, key_in(1, "other")));
}

// After a merge, or a time as one group, the service may have less room than it has offered.
TEST_P(CreditTest, ADivisionVoidsOnlyTheOffersOfAServiceWithoutAReserve) {
  const auto deposit_and_put = [this] {
    const Bytes deposit = system_body(LedgerOrder{.op = LedgerOp::kDeposit, .amount = 1});
    return transaction({{kJournal, deposit}, {kKv, kv_body(kv::KvOp::kPut, second_, "v")}});
  };
  send({deposit_and_put()});
  order_proposals();
  const CreditAccount before = *credit_of(groups_[0]).find(kJournal);
  const CreditReport late{.service = kJournal,
                          .partitions = 0b1111,
                          .offer = {before.requests, before.spent, kLimit, kLimit, kLimit}};
  const DivideState divide{static_cast<std::uint8_t>(SystemCommand::kDivide), {}, 0b0110};
  decide({{0, 0, system_body(divide), kSystemService}, {0, 0, system_body(late), kSystemService}});
  EXPECT_FALSE(is_sent_back(decide({mset(10)})));
  const TestCommand waiting = deposit_and_put();
  EXPECT_TRUE(is_sent_back(decide({waiting})));
  EXPECT_EQ(statuses(send({waiting}))[0], CommandStatus::kOk);
}

TEST_P(CreditTest, ANamedSessionStopsInAllGroupsAtAWriteThatOneHasNoRoomFor) {
  const auto kind = static_cast<std::uint8_t>(SystemCommand::kOpenNamedSession);
  Bytes opening = system_body(OpenNamedSession{{kind, 1, 16, 8}, 0});
  opening.push_back(std::byte{'n'});
  const std::uint64_t named = id_in(decide({{0, 2, opening, kSystemService}}));
  const auto put = [named](std::uint64_t sequence, const std::string& key) {
    return TestCommand{named, sequence, kv_body(kv::KvOp::kPut, key, std::string(500, 'v'))};
  };
  fill(1);
  EXPECT_EQ(statuses(decide({put(1, second_)}))[1], CommandStatus::kOk) << "it had credit";
  order_proposals();
  const std::uint64_t value = send({put(2, key_in(1, "c")), put(3, first_)});
  EXPECT_EQ(statuses(value, 0), std::vector(3, kNameStopped));
  EXPECT_EQ(statuses(value, 1), std::vector(3, CommandStatus::kNoSuchSession));
  EXPECT_FALSE(has(0, first_));
  for (Replica& each : groups_) EXPECT_EQ(each.sessions().last_executed(named), 1U);
}

TEST_P(CreditTest, ACopyOfTheStateHasTheCredit) {
  decide({mset(30'000), mset(30'000)});
  EXPECT_TRUE(is_sent_back(decide({mset(30'000)})));
  Replica& copy = add_replica();
  copy.exchange.partitions().assign({consensus::PartitionMask{0b0001}, 0b0110});
  ASSERT_TRUE(copy.take_state_of(groups_[0]));
  EXPECT_EQ(credit_of(copy).waits().size(), 1U);
  EXPECT_EQ(copy.hashes().kept, groups_[0].hashes().kept);
}

TEST_P(CreditTest, OnlyReplicasReportAndAnOlderReportIsIgnored) {
  decide({mset(1'000)});
  fill(1);
  order_proposals();
  const CreditReport generous{
      .service = kKv, .partitions = 0b0010, .offer = {0, 0, kLimit, kLimit, kLimit}};
  EXPECT_EQ(statuses(decide({{session_, 1, system_body(generous), kSystemService}}))[0],
            CommandStatus::kMalformed);
  decide({{0, 0, system_body(generous), kSystemService}});
  EXPECT_LT(credit_of(groups_[0]).find(kKv)->offers[1].room, 100U);
}

// A replica may still propose what it has measured before a restore.
TEST_P(CreditTest, AReportFromTheFutureIsIgnored) {
  for (const CreditOffer& offer : {CreditOffer{1, 0, 0, 0, 1}, CreditOffer{0, 1, 0, 0, 1}}) {
    const CreditReport report{.service = kKv, .partitions = 0b0010, .offer = offer};
    decide({{0, 0, system_body(report), kSystemService}});
  }
  EXPECT_EQ(statuses(decide({mset(10)}))[1], CommandStatus::kOk);
}

class WithoutCreditTest : public CreditTest {
 protected:
  WithoutCreditTest() : CreditTest(first_level_with(&Rules::has_shared_credit) - 1) {}
};
INSTANTIATE_FOR_EACH_SETUP(WithoutCreditTest);

TEST_P(WithoutCreditTest, EachGroupDecidesByItself) {
  fill(1);
  order_proposals();
  EXPECT_EQ(statuses(decide({mset(1'000)})),
            (std::vector{CommandStatus::kOk, CommandStatus::kNoSpace, kUnanswered}));
  EXPECT_TRUE(credit_of(groups_[0]).accounts().empty());
}

}  // namespace
}  // namespace annulus::statemachine
