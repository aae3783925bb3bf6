// What a client declares in the index of a batch, and which batches get none.
#include "statemachine/batch/batch_indexer.h"

#include <gtest/gtest.h>

#include "tests/support/test_batches.h"

namespace annulus::statemachine {
namespace {

class BatchIndexerTest : public testing::Test {
 protected:
  static TestCommand write(std::uint64_t session, std::uint64_t sequence,
                           std::uint64_t acked_below = 1) {
    return {session, sequence, kv_body(kv::KvOp::kPut, "k", "v"), kKv, 0, acked_below};
  }
  static TestCommand read_before(std::uint64_t session, std::uint64_t sequence) {
    return {session, sequence, kv_body(kv::KvOp::kRead, "k"), kKv, kReadOnly, sequence};
  }
  /// Returns false if the batch is left as it was.
  bool index(const std::vector<TestCommand>& commands) {
    batch_ = with_index(plain_batch(commands, 1));
    if (find_index(batch_, index_)) return true;
    EXPECT_EQ(batch_, plain_batch(commands, 1));
    return false;
  }
  ClassId declared_for(std::uint8_t service, const Bytes& body) {
    EXPECT_TRUE(index({{7, 1, body, service}}));
    EXPECT_EQ(index_.footer.undeclared, index_.entries[0].id() == kSystemClass ? 1 : 0);
    return index_.entries[0].id();
  }

  Bytes batch_;
  BatchIndex index_;
};

TEST_F(BatchIndexerTest, SessionsThatAlternateAndCollideHaveOneRunEach) {
  ASSERT_TRUE(index({write(8, 5, 2), write(16, 1), write(8, 6, 4), write(8, 7, 3)}));
  ASSERT_EQ(index_.runs.size(), 2u);
  EXPECT_EQ(index_.runs[0].first, 5u);
  EXPECT_EQ(index_.runs[0].end(), 8u);
  EXPECT_EQ(index_.runs[0].floor(), 4u) << "the highest that was reported";
  EXPECT_EQ(index_.entries[1].run(), 1u);
  EXPECT_EQ(index_.entries[3].run(), 0u);
}

TEST_F(BatchIndexerTest, GapsRepetitionsAndSessionCommandsGetNoIndex) {
  EXPECT_FALSE(index({write(7, 1), write(7, 3)}));
  EXPECT_FALSE(index({write(7, 2), write(7, 2)}));
  EXPECT_FALSE(index({write(7, 2), write(7, 1)}));
  EXPECT_FALSE(index({write(7, kSessionWindowMax + 1)}));
  EXPECT_FALSE(index({write(7, 1), {0, 1, open_body(8, 8, true), kSystemService}}));
  EXPECT_FALSE(index({{7, 1, kv_body(kv::KvOp::kRead, "k"), kKv, 2}}));
}

TEST_F(BatchIndexerTest, ReadNamesTheWritesThatItMustSee) {
  ASSERT_TRUE(index({read_before(7, 5)}));
  ASSERT_EQ(index_.runs.size(), 1u);
  EXPECT_EQ(index_.runs[0].first, 5u);
  EXPECT_EQ(index_.runs[0].count, 0u);
  EXPECT_EQ(index_.footer.services, 0u);
  EXPECT_TRUE(index({read_before(7, 5), write(7, 5), read_before(7, 6)}));
  EXPECT_FALSE(index({write(7, 5), read_before(7, 7)}));
  TestCommand independent = read_before(7, 5);
  independent.acked_below -= kNoWriteAwaited;
  ASSERT_TRUE(index({independent, read_before(0, 5)}));
  EXPECT_TRUE(index_.runs.empty());
}

TEST_F(BatchIndexerTest, OnlyCommandsOfOneClassAndOrdinaryGrowthAreDeclared) {
  using kv::KvOp;
  const std::string key = key_in_class(9);
  const Bytes put = kv_body(KvOp::kPut, key, "v");
  const Bytes neighbour = kv_body(KvOp::kPut, key_in_class(9, "other"), "v");
  const Bytes large = kv_body(KvOp::kWriteRange, key, "x", 100'000);
  EXPECT_EQ(declared_for(kKv, put), class_id(kKv, 9));
  EXPECT_EQ(declared_for(kSystemService, atomic_body({{kKv, put}, {kKv, neighbour}})),
            class_id(kKv, 9));
  EXPECT_EQ(index_.footer.services, service_bit(kKv));
  EXPECT_EQ(declared_for(kJournal, put), class_id(kJournal, 0));
  EXPECT_EQ(declared_for(kKv, kv_items(KvOp::kMove, {key, key_in_class(10)})), kSystemClass);
  EXPECT_EQ(declared_for(kKv, large), kSystemClass);
  EXPECT_EQ(declared_for(200, put), kSystemClass);
  for (const GroupParts& parts :
       {GroupParts{}, GroupParts{{kKv, large}}, GroupParts{{kKv, put}, {kJournal, put}},
        GroupParts{{200, put}}}) {
    EXPECT_EQ(declared_for(kSystemService, atomic_body(parts)), kSystemClass);
  }
}

TEST_F(BatchIndexerTest, FullestAndEmptyBatchesAreIndexedAndStillParse) {
  std::vector<TestCommand> commands;
  for (std::uint32_t i = 0; i < kCommandsPerBatchMax; ++i) {
    const Bytes body = kv_body(kv::KvOp::kPut, std::to_string(i), std::string(i % 20, 'v'));
    commands.push_back({i + 1, 1, body, i % 100 == 99 ? kJournal : kKv});
  }
  ASSERT_TRUE(index(commands));
  std::vector<Command> parsed(kCommandsPerBatchMax);
  std::uint32_t count = 0;
  ASSERT_TRUE(parse_batch(batch_, parsed, count));
  ASSERT_EQ(count, kCommandsPerBatchMax);
  for (std::uint32_t i = 0; i < count; ++i) {
    const std::uint8_t service = commands[i].service;
    const std::uint32_t key_class = service == kKv ? key_class_of_key(std::to_string(i)) : 0;
    EXPECT_EQ(index_.entries[i].id(), class_id(service, key_class));
    EXPECT_EQ(index_.entries[i].bytes(), command_bytes(parsed[i].header->bytes));
    EXPECT_EQ(index_.entries[i].run(), i);
  }
  EXPECT_TRUE(index({}));
}

TEST_F(BatchIndexerTest, IndexIsAppendedOnlyIfAllOfItFits) {
  const Bytes plain = plain_batch({write(7, 1), write(8, 1)}, 1);
  const auto bytes = static_cast<std::uint32_t>(plain.size());
  BatchIndexer indexer(nullptr);
  for (std::uint32_t room = 0; room <= index_bytes(2, 2); ++room) {
    batch_ = plain;
    batch_.resize(bytes + room);
    batch_.resize(indexer.append_index(batch_, bytes));
    EXPECT_EQ(batch_ == plain, room < index_bytes(2, 2));
  }
  ASSERT_TRUE(find_index(batch_, index_));
  EXPECT_EQ(index_.footer.undeclared, 2) << "without services no class is declared";
}

TEST_F(BatchIndexerTest, IndexThatAnnouncesMoreThanTheBatchHoldsIsNotFound) {
  ASSERT_TRUE(index({write(7, 1)}));
  Bytes changed = batch_;
  EditableIndex(changed).footer->runs = 2;
  EXPECT_FALSE(find_index(changed, index_));
  changed = batch_;
  reinterpret_cast<BatchHeader*>(changed.data())->count = 100;
  EXPECT_FALSE(find_index(changed, index_));
}

}  // namespace
}  // namespace annulus::statemachine
