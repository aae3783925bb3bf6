#include "proxy/connections/pipeline.h"

#include <gtest/gtest.h>

namespace annulus::proxy {
namespace {

/// Receives a piece of input, and executes all its commands.
void execute_piece(Pipeline& pipeline, std::size_t bytes, int writes, int reads = 0) {
  pipeline.on_input(bytes, kSecond);
  while (writes-- > 0) pipeline.on_sent(true);
  while (reads-- > 0) pipeline.on_sent(false);
  pipeline.on_idle(kSecond);
}

std::string refuse_next(Pipeline& pipeline, std::size_t bytes = 20) {
  pipeline.on_input(bytes, kSecond);
  return pipeline.refuse("why", Retry::kByLibrary);
}

TEST(Pipeline, GetsLoadingOnlyIfItHasNotWritten) {
  Pipeline pipeline;
  pipeline.on_input(20, kSecond);
  pipeline.on_sent(false);
  EXPECT_EQ(Pipeline(pipeline).refuse("why", Retry::kByLibrary), "LOADING why");
  EXPECT_EQ(Pipeline(pipeline).refuse("why", Retry::kByApplication), "UNAVAILABLE why");
  pipeline.on_sent(true);
  EXPECT_EQ(refuse_next(pipeline), "UNAVAILABLE why");
}

TEST(Pipeline, EndsWhenAShortOneOrASingleCommandHasBeenAnswered) {
  Pipeline pipeline;
  execute_piece(pipeline, 100, 5);
  EXPECT_FALSE(pipeline.has_written());
  execute_piece(pipeline, 100'000, 1);
  EXPECT_EQ(refuse_next(pipeline), "LOADING why");
}

TEST(Pipeline, ALongOneMayContinueAfterItsReplies) {
  Pipeline pipeline;
  execute_piece(pipeline, 6'000, 1, 100);
  execute_piece(pipeline, 6'000, 0, 1);
  EXPECT_EQ(refuse_next(pipeline), "UNAVAILABLE why");
}

TEST(Pipeline, AnUnexecutedWriteCountsUnlessItWasAlone) {
  Pipeline pipeline;
  pipeline.on_sent(true);
  Pipeline longer = pipeline;
  pipeline.on_unexecuted();
  EXPECT_FALSE(pipeline.has_written());
  longer.on_sent(true);
  longer.on_unexecuted();
  EXPECT_TRUE(longer.has_written());
}

TEST(Pipeline, ARefusalLastsUntilItsRepliesAreSent) {
  Pipeline pipeline;
  pipeline.on_input(20, kSecond);
  pipeline.refuse("why", Retry::kByApplication);
  pipeline.on_input(20, 9 * kSecond);
  EXPECT_TRUE(pipeline.is_refused());
  pipeline.on_idle(9 * kSecond);
  pipeline.on_input(20, 9 * kSecond);
  EXPECT_FALSE(pipeline.is_refused());
}

TEST(Pipeline, AfterAShortOneWithLoadingOnlyLongInputIsRefused) {
  Pipeline pipeline;
  refuse_next(pipeline);
  pipeline.on_idle(kSecond);
  Pipeline continued = pipeline;
  continued.on_input(6'000, kSecond);
  EXPECT_TRUE(continued.is_refused());
  pipeline.on_input(20, kSecond);
  EXPECT_FALSE(pipeline.is_refused());
}

TEST(Pipeline, ThePiecesAfterLoadingAreRefusedForALimitedTime) {
  Pipeline pipeline;
  refuse_next(pipeline, 6'000);
  pipeline.on_idle(kSecond);
  pipeline.on_input(6'000, 1'900 * kMillisecond);
  ASSERT_TRUE(pipeline.is_refused());
  pipeline.refuse("why", Retry::kByApplication);
  pipeline.on_idle(1'900 * kMillisecond);
  pipeline.on_input(6'000, 2 * kSecond);
  EXPECT_FALSE(pipeline.is_refused());
}

}  // namespace
}  // namespace annulus::proxy
