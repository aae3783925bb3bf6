// Clients and replicas that agree on `hash_tags`, and ones that do not.
#include "tests/support/engine_fixture.h"

namespace annulus::statemachine {
namespace {

/// The parameter is the replicas' setting.
class HashTagsTest : public EngineFixture, public testing::WithParamInterface<bool> {
 protected:
  HashTagsTest() : EngineFixture({.workers = 4, .hash_tags = GetParam()}, true) {}

  /// Returns how many of its commands the sequencer has routed itself.
  std::uint64_t decide_from_client(bool hash_tags, const std::vector<TestCommand>& commands) {
    const auto routing = std::make_shared<RoutingServices>(
        RoutingServices{make_test_services(1U << 20U), hash_tags});
    if (hash_tags) routing->by_id[kKv]->owned()->use_hash_tags();
    Bytes bytes = plain_batch(commands, sequence_ + 1);
    const auto used = static_cast<std::uint32_t>(bytes.size());
    bytes.resize(used + index_bytes(static_cast<std::uint32_t>(commands.size()), 1));
    EXPECT_EQ(BatchIndexer(routing).append_index(bytes, used), bytes.size());
    const std::uint64_t before = first_.count(WorkerCounter::kRouted);
    decide_bytes(bytes);
    return first_.count(WorkerCounter::kRouted) - before;
  }
};
INSTANTIATE_TEST_SUITE_P(All, HashTagsTest, testing::Bool());

TEST_P(HashTagsTest, OnlyTheBatchesOfAClientWithTheOtherSettingAreRoutedAgain) {
  EXPECT_EQ(decide_from_client(GetParam(), {increment(1, "{q}:a"), increment(2, "{q}:b")}), 0U);
  const std::vector<TestCommand> commands{increment(3, "{q}:a"), increment(4, "{q}:b"),
                                          read("{q}:a")};
  for (const char* attempt : {"first", "duplicate"}) {
    EXPECT_EQ(decide_from_client(!GetParam(), commands), 3U) << attempt;
    EXPECT_EQ(first_.answer(sequence_, 1).status, CommandStatus::kOk) << attempt;
    EXPECT_EQ(first_.answer(sequence_, 2).bytes, "2") << attempt;
  }
  EXPECT_EQ(second_.count(WorkerCounter::kMalformedCommands), 0U);
  expect_same_state();
}

}  // namespace
}  // namespace annulus::statemachine
