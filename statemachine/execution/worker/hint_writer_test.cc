// Which replica passes on the hints of a command, and when.
#include "statemachine/execution/worker/hint_writer.h"

#include "tests/support/engine_fixture.h"

namespace annulus::statemachine {
namespace {

using Topics = std::vector<std::uint64_t>;

void want_topic(consensus::HintBoard& board, std::uint64_t topic) {
  consensus::TopicFilter filter;
  filter.set(consensus::TopicFilter::bucket_of(topic));
  board.set_wanted(filter);
}

Topics take_raised(consensus::HintBoard& board) {
  Topics topics;
  for (std::uint64_t topic = 0; board.next_raised(topic);) topics.push_back(topic);
  return topics;
}

TEST(HintWriterTest, OnlyWantedTopicsArePassedOnAndHeldOnesWait) {
  consensus::HintBoard board(1);
  HintWriter writer(board, 0);
  writer.begin(true, 0);
  EXPECT_EQ(writer.sink(), nullptr);
  want_topic(board, 5);
  writer.begin(true, 0);
  Topics held;
  writer.hold_in(&held);
  writer.sink()->raise(5);
  EXPECT_EQ(held, Topics{5});
  EXPECT_EQ(take_raised(board), Topics{});
  writer.hold_in(nullptr);
  for (const std::uint64_t topic : {5, 6, 5}) writer.sink()->raise(topic);
  EXPECT_EQ(take_raised(board), Topics{5});
}

TEST(HintWriterTest, ARacerPassesOnNoHintAndKnowsWhetherItHasWithheldOne) {
  consensus::HintBoard board(1);
  HintWriter writer(board, 0);
  want_topic(board, 5);
  writer.begin(false, 0, true);
  writer.sink()->raise(6);
  EXPECT_FALSE(writer.has_withheld());
  writer.sink()->raise(5);
  EXPECT_TRUE(writer.has_withheld());
  EXPECT_EQ(take_raised(board), Topics{});
  writer.begin(false, 1, true);
  EXPECT_FALSE(writer.has_withheld());
}

class EngineHintsTest : public EachSetupFixture {};
INSTANTIATE_TEST_SUITE_P(Setups, EngineHintsTest, testing::ValuesIn(kEngineSetups));

TEST_P(EngineHintsTest, OnlyTheReplicaThatAnswersHints) {
  for (Replica* replica : {&first_, &second_}) want_topic(replica->replies.hints(), 5);
  decide({{session_, 1, kv_body(kv::KvOp::kClear, "")}}, 1);
  EXPECT_EQ(take_raised(first_.replies.hints()), Topics{});
  const Topics raised = take_raised(second_.replies.hints());
  ASSERT_FALSE(raised.empty());
  EXPECT_EQ(raised[0], consensus::kEveryTopic);
}

TEST_P(EngineHintsTest, ReplicaThatAnswersInPlaceOfAnotherHintsEveryTopic) {
  want_topic(first_.replies.hints(), 5);
  const std::uint64_t value = decide({put(1, "k", "v")}, 1);
  EXPECT_EQ(take_raised(first_.replies.hints()), Topics{});
  deliver(first_, DeliveryKind::kQuery, {put(1, "k", "v")}, value);
  EXPECT_EQ(take_raised(first_.replies.hints()), Topics{consensus::kEveryTopic});
}

}  // namespace
}  // namespace annulus::statemachine
