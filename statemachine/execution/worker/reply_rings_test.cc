// How the replies of several workers reach the network stage.
#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "statemachine/execution/worker/reply_writer.h"

namespace annulus::statemachine {
namespace {

class ReplyRingsTest : public testing::Test {
 protected:
  static constexpr std::size_t kThreeFrames = 3'000;

  ~ReplyRingsTest() override { take_all(); }

  /// Returns false if not all of its frames fit the ring.
  bool reply(std::uint32_t worker, std::uint64_t value, std::size_t bytes = 8) {
    ReplyWriter& writer = writers_[worker];
    writer.begin({.value = {consensus::NodeId{1}, 1, value}}, value);
    writer.add(0, CommandStatus::kOk, std::vector<std::byte>(bytes));
    writer.end_stream();
    return writer.flush();
  }
  /// The value of each frame, as a digit.
  std::string take_all() {
    std::string values;
    for (; rings_.front() != nullptr; rings_.pop()) {
      values += std::to_string(rings_.front()->message.value.sequence);
    }
    return values;
  }

  WorkerCounters counters_;
  consensus::ReplyRings rings_{8, 3};
  std::array<ReplyWriter, 3> writers_{ReplyWriter({}, rings_, 0, counters_),
                                      ReplyWriter({}, rings_, 1, counters_),
                                      ReplyWriter({}, rings_, 2, counters_)};
};

TEST_F(ReplyRingsTest, WorkersTakeTurnsByWholeStreams) {
  reply(0, 1, kThreeFrames);
  reply(0, 2);
  reply(2, 3, kThreeFrames);
  reply(2, 4);
  EXPECT_EQ(rings_.size(), 8u);
  EXPECT_EQ(take_all(), "11133324");
}

TEST_F(ReplyRingsTest, StreamThatIsLongerThanTheRingDoesNotHoldOthersUp) {
  EXPECT_FALSE(reply(0, 1, 4 * kThreeFrames));
  reply(1, 2);
  EXPECT_EQ(take_all(), "111111112");
  EXPECT_TRUE(writers_[0].flush());
  EXPECT_FALSE(take_all().empty());
}

TEST_F(ReplyRingsTest, OfferTellsAClientThatCannotFetchThatItsCommandWasExecuted) {
  reply(0, 1, kReplyBytesMax + 1);
  ASSERT_EQ(rings_.size(), 2u);
  EXPECT_EQ(rings_.front()->kind, consensus::ReplyFrame::Kind::kOffered);
  rings_.pop();
  const auto& entry = *reinterpret_cast<const ReplyEntry*>(rings_.front()->payload.data());
  EXPECT_EQ(static_cast<CommandStatus>(entry.status), CommandStatus::kReplyDropped);
}

TEST_F(ReplyRingsTest, OldestFramesOfFullRingsAreDropped) {
  for (std::uint64_t value = 1; value <= 8; ++value) reply(0, value);
  reply(1, 9);
  EXPECT_EQ(rings_.drop_older_half(), 4u);
  EXPECT_EQ(take_all(), "59678");
}

}  // namespace
}  // namespace annulus::statemachine
