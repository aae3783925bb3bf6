// What an acceptor and its coordinator report for reads, in answers and on the board.
#include "consensus/coordinator/index_reporter.h"

#include <gtest/gtest.h>

#include "consensus/wire/group_feed.h"
#include "tests/support/coordinator_fixture.h"

namespace annulus::consensus {
namespace {

using namespace support;

class IndexReporterTest : public CoordinatorTest {
 protected:
  IndexReporterTest() {
    start(3);
    reporter_.emplace(configuration_, *acceptor_, *coordinator_, feeds_);
  }
  /// Returns the answer, or null.
  Outgoing* ask() {
    effects_.clear();
    reporter_->on_frame(frames_.frame(learner_id(0), MessageType::kIndexAsk, IndexAsk{3ull, 4ull}),
                        now_, effects_);
    return effects_.size() == 0 ? nullptr : &effects_.frames().front();
  }
  /// Returns what the board says, and checks that an answer says the same.
  IndexReport reported() {
    reporter_->publish(acceptor_id(0));
    const IndexReport report = feed_.index_board().read().value_or(IndexReport{});
    Outgoing* const out = ask();
    EXPECT_EQ(out == nullptr, report == IndexReport{});
    if (out == nullptr) return report;
    const auto& m = message_of<IndexAnswer>(*out);
    EXPECT_TRUE(out->is_datagram && out->to == endpoint_of(learner_id(0)));
    EXPECT_TRUE(m.epoch == 3 && m.question == 4);
    EXPECT_EQ(report, (IndexReport{acceptor_id(0), 1, at(m.accepted_below),
                                   Ballot{m.promised.get()}, at(m.index)}));
    return report;
  }
  void accept(std::uint64_t instance, const Content& content) {
    ASSERT_TRUE(acceptor_->accept(at(instance), ballot(1, 1), content.value, content.bytes,
                                  Route(configuration_, 1), now_, effects_));
  }

  GroupFeed feed_;
  const std::array<GroupFeed*, 1> feeds_{&feed_};
  std::optional<IndexReporter> reporter_;
};

TEST_F(IndexReporterTest, AcceptorReportsWhatIsInMemoryWithoutWaitingForItsLog) {
  AcceptorOptions options;
  options.durable = true;
  Acceptor durable(configuration_, 0, options, pool_);
  reporter_.emplace(configuration_, durable, *coordinator_, feeds_);
  durable.promise(ballot(2, 1), effects_);
  EXPECT_FALSE(durable.storage().promise_durable());
  EXPECT_EQ(reported().promised, ballot(2, 1));
  reporter_.reset();
  EXPECT_FALSE(feed_.index_board().read()) << "the report ends with its node";
}

TEST_F(IndexReporterTest, AnotherAcceptorHearsOnlyOfDurablePromises) {
  Acceptor durable(configuration_, 0, {.durable = true}, pool_);
  reporter_.emplace(configuration_, durable, *coordinator_, feeds_);
  const auto answers_acceptor = [this] {
    effects_.clear();
    reporter_->on_frame(frames_.frame(acceptor_id(1), MessageType::kIndexAsk, IndexAsk{3ull, 4ull}),
                        now_, effects_);
    return effects_.size() != 0;
  };
  durable.promise(ballot(2, 1), effects_);
  EXPECT_FALSE(answers_acceptor());
  durable.on_durable({.durable = 1, .space = 1U << 30U}, now_, effects_);
  EXPECT_TRUE(answers_acceptor());
  reporter_.reset();
}

TEST_F(IndexReporterTest, IndexIsTheEndOfTheDecidedPrefix) {
  elect();
  submit(1, 3);
  turn();
  vote_for(1, 1);
  vote_for(3, 3);
  EXPECT_EQ(reported(), (IndexReport{acceptor_id(0), 1, at(4), ballot(1), at(2)}));
  EXPECT_EQ(from_wire(message_of<IndexAnswer>(*ask()).decided), (Decided{ballot(1), at(1), at(2)}));
}

TEST_F(IndexReporterTest, IndexNeedsPhase1AndCoversWhatItRecovered) {
  accept(3, frames_.content(3));
  EXPECT_EQ(reported().accepted_below, at(4));
  coordinator_->start(now_, effects_);
  EXPECT_EQ(reported().index, kNoIndex);
  promise(1, {});
  EXPECT_EQ(reported().index, at(4));
  acceptor_->promise(ballot(9, 1), effects_);
  EXPECT_EQ(reported().index, kNoIndex);
}

TEST_F(IndexReporterTest, IsSilentBeforeItKnowsWhatWasDecidedUnderEarlierMembers) {
  configuration_.from = at(2);
  EXPECT_EQ(reported(), IndexReport{});
  EXPECT_EQ(acceptor_->counters()[AcceptorCounter::kIndexWithheld].get(), 1u);
}

TEST_F(IndexReporterTest, IsSilentOnceItHasAcceptedAChangeOfMembers) {
  EXPECT_NE(reported(), IndexReport{});
  Content change = frames_.content(1);
  change.value.id = {kMembership, 0, 2};
  accept(1, change);
  EXPECT_EQ(reported(), IndexReport{});
  configuration_.epoch = 2;
  EXPECT_EQ(ask(), nullptr) << "the replica has the earlier members";
}

}  // namespace
}  // namespace annulus::consensus
