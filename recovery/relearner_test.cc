// Values that a worker wants once more: they come in the order of wanting, from whoever has them.
#include "recovery/relearner.h"

#include <gtest/gtest.h>

#include "tests/support/frames.h"

namespace annulus::recovery {
namespace {

using namespace support;

class RelearnerTest : public testing::Test {
 protected:
  Content want(std::uint64_t instance, std::uint32_t bytes = 100) {
    Content content = frames_.content(instance, bytes);
    EXPECT_TRUE(relearning_.wanted.push({at(instance), content.value.content_hash}));
    return content;
  }
  /// Instances that acceptors are asked for, and whom.
  std::vector<std::uint64_t> asked(Nanos passed = 0) {
    effects_.clear();
    relearner_.tick(now_ += passed, effects_);
    std::vector<std::uint64_t> instances;
    for (Outgoing* out : sent(effects_, MessageType::kPull)) {
      const auto& m = message_of<Pull>(*out);
      for (const auto& entry : entries<PullEntry>(m, m.count)) instances.push_back(entry.instance);
      to_ = out->to;
    }
    return instances;
  }
  bool answer(std::uint64_t instance, const Content& content, std::uint32_t index = 0) {
    return relearner_.on_value(
        frames_.value(acceptor_id(0), at(instance), ballot(1), content, false, {}, index), now_);
  }
  std::vector<std::uint64_t> told() {
    asked();
    std::vector<std::uint64_t> instances;
    for (Delivery value; relearning_.values.pop(value);) instances.push_back(raw(value.instance));
    return instances;
  }
  using Instances = std::vector<std::uint64_t>;

  Frames frames_;
  Configuration configuration_ = configuration(3);
  dataplane::BufferPool pool_{64, kValueBytesMax};
  Relearning relearning_;
  Relearner relearner_{configuration_, 0, relearning_, pool_};
  Effects effects_;
  Endpoint to_;
  Nanos now_ = kSecond;
};

TEST_F(RelearnerTest, TellsValuesInTheOrderInWhichTheyWereWanted) {
  const Content third = want(3);
  const Content first = want(1);
  const Content ninth = want(9);
  EXPECT_EQ(asked(), (Instances{3, 1, 9}));
  EXPECT_TRUE(answer(9, ninth));
  EXPECT_TRUE(answer(1, first));
  EXPECT_EQ(told(), Instances{});
  EXPECT_TRUE(answer(3, third));
  EXPECT_EQ(told(), (Instances{3, 1, 9}));
  EXPECT_FALSE(answer(3, third)) << "nobody wants it any more";
}

TEST_F(RelearnerTest, ValuesInTheirTurnDoNotWaitForAnEarlyOne) {
  const Content early = frames_.content(900, 100);
  ASSERT_TRUE(relearning_.wanted.push({at(900), early.value.content_hash, true}));
  for (std::uint64_t i = 1; i < 200; ++i) {
    const Content next = want(i);
    asked();
    EXPECT_TRUE(answer(i, next));
    EXPECT_EQ(told(), Instances{i});
  }
  EXPECT_TRUE(answer(900, early));
  EXPECT_EQ(told(), Instances{900});
}

TEST_F(RelearnerTest, TakesNoOtherValueThanTheOneThatWasOrdered) {
  const Content wanted = want(3);
  asked();
  EXPECT_FALSE(answer(3, frames_.content(77)));
  EXPECT_FALSE(answer(4, wanted));
  EXPECT_TRUE(answer(3, wanted));
  EXPECT_EQ(told(), Instances{3});
}

TEST_F(RelearnerTest, AsksAnotherAcceptorForWhatDidNotCome) {
  const Content longer = want(3, 3'500);
  asked();
  const Endpoint first = to_;
  EXPECT_EQ(asked(kMillisecond), Instances{});
  answer(3, longer, 1);
  EXPECT_EQ(asked(50 * kMillisecond), Instances{3});
  EXPECT_NE(to_, first);
  answer(3, longer, 0);
  answer(3, longer, 2);
  EXPECT_EQ(told(), Instances{3});
}

TEST_F(RelearnerTest, LeavesASilentAcceptorOnceHoweverManyValuesItOwes) {
  for (std::uint64_t i = 1; i <= 3; ++i) {
    want(i);
    asked(kMillisecond);
  }
  const Endpoint silent = to_;
  EXPECT_EQ(asked(17 * kMillisecond), Instances{});
  for (std::uint64_t i = 1; i <= 3; ++i) {
    EXPECT_EQ(asked(kMillisecond), Instances{i});
    EXPECT_NE(to_, silent);
  }
}

TEST_F(RelearnerTest, SaysWhenAcceptorsHaveGivenOneUp) {
  want(3);
  asked();
  relearner_.on_trimmed({3ull});
  EXPECT_FALSE(relearning_.lost);
  relearner_.on_trimmed({4ull});
  EXPECT_TRUE(relearning_.lost);
}

TEST_F(RelearnerTest, AsksForNothingOnceThatIsOver) {
  const Content content = want(3);
  asked();
  answer(3, content);
  relearning_.over = true;
  EXPECT_EQ(told(), Instances{});
}

}  // namespace
}  // namespace annulus::recovery
