// The second replica imports the values that the first one executes. None of its classes is ahead,
// so both must end with the same content.
#include "recovery/import/class_importer.h"

#include <gtest/gtest.h>

#include <memory>
#include <string>

#include "tests/support/engine_fixture.h"

namespace annulus::statemachine {
namespace {

class ClassImporterTest : public EngineFixture {
 protected:
  static void import_into(Replica& replica, std::uint64_t after, std::uint64_t values) {
    Engine& engine = replica.engine();
    engine.imported(Instance{after}, std::make_unique<recovery::ClassImporter>(
                                         engine.state(), recovery::ClassImporter::Positions(),
                                         Instance{after + values}, recovery::OldSessions(1)));
  }
  void begin_import(std::uint64_t values) { import_into(second_, instance_, values); }
  bool is_importing() { return second_.storage().phase == StorageLink::Phase::kImporting; }
  void expect_imported(std::uint64_t writes) {
    EXPECT_FALSE(is_importing());
    EXPECT_EQ(second_.engine().executed(), Instance{instance_});
    EXPECT_EQ(second_.count(WorkerCounter::kAgain), writes);
    EXPECT_EQ(content_of(second_.services), content_of(first_.services));
  }
};

TEST_F(ClassImporterTest, APackedBatchIsReplayed) {
  begin_import(1);
  Bytes bytes = batch({put(1, "k", std::string(10'000, 'v')), increment(2, "n")}, sequence_ + 1);
  bytes.resize(BatchPacker(0).pack(bytes));
  ASSERT_TRUE(BatchUnpacker::packed(bytes));
  decide_bytes(bytes);
  expect_imported(2);
}

TEST_F(ClassImporterTest, ALongCommandIsGatheredAndItsPiecesAreDropped) {
  const std::vector<TestCommand> commands = in_pieces(put(1, "k", std::string(5'000, 'v')), 2'048);
  begin_import(commands.size());
  for (const TestCommand& command : commands) decide({command});
  expect_imported(1);
  EXPECT_TRUE(second_.sessions().long_commands().empty());
}

TEST_F(ClassImporterTest, OnlyTheWritesOfAnAtomicGroupAreReplayed) {
  begin_import(1);
  const Bytes group = atomic_body(
      {{kKv, increment(1, "n").body}, {kKv, read("n").body}, {kJournal, to_bytes("entry")}});
  decide({{session_, 1, group, kSystemService}, read("n")});
  expect_imported(2);
}

TEST_F(ClassImporterTest, ARepeatedWriteIsExecutedOnce) {
  const TestCommand group{session_, 2, atomic_body({{kKv, increment(2, "n").body}}),
                          kSystemService};
  begin_import(2);
  decide({increment(1, "n"), group});
  EXPECT_TRUE(is_importing());
  decide({increment(1, "n"), group});
  expect_imported(2);
  decide({increment(1, "n"), increment(3, "n")});
  EXPECT_EQ(value_of("n"), "3");
  expect_imported(2);
}

TEST_F(ClassImporterTest, ASessionThatIsOpenedMeanwhileCanWrite) {
  begin_import(2);
  session_ = open();
  decide({put(1, "k", "v")});
  expect_imported(1);
}

TEST_F(ClassImporterTest, NobodyHashesTheIncompleteStateThatARootReplaces) {
  begin_import(100);
  first_.push(batch({put(1, "k", "v")}, ++sequence_), value_id(2), ++instance_);
  first_.poll();
  const std::uint64_t ticket = second_.engine().ask_state_hashes();
  ASSERT_TRUE(second_.take_state_of(first_));
  StateHashes hashes;
  ASSERT_TRUE(second_.engine().state_hashes(ticket, hashes));
  EXPECT_EQ(hashes.executed, Instance{instance_});
  EXPECT_EQ(hashes.kept, first_.hashes().kept);
}

TEST_F(ClassImporterTest, NothingIsReplayedByAProgramThatLacksTheVersionOfAService) {
  ReplicaOptions options;
  options.support.oldest.of[kJournal] = options.support.newest.of[kJournal] = 2;
  Replica replica(2, options);
  import_into(replica, 0, 1);
  replica.push(batch({{0, 1, open_body(1, 8, false), kSystemService}}, 1), value_id(1), 1);
  replica.poll();
  EXPECT_EQ(replica.engine().executed(), Instance{});
  EXPECT_NE(replica.exchange.unsupported(), nullptr);
}

}  // namespace
}  // namespace annulus::statemachine
