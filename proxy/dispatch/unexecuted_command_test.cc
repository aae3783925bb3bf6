#include "proxy/dispatch/unexecuted_command.h"

#include <gtest/gtest.h>

namespace annulus::proxy {
namespace {

/// Returns the error code for one of so many writes.
std::string code_among_writes(statemachine::CommandStatus status, int writes) {
  EXPECT_TRUE(is_unexecuted(ReplyShape::kService, status));
  Pipeline pipeline;
  while (writes-- > 0) pipeline.on_sent(true);
  const std::string error = refuse_unexecuted(pipeline, {.status = status});
  EXPECT_TRUE(pipeline.is_refused());
  return error.substr(0, error.find(' '));
}

TEST(UnexecutedCommand, GetsACodeThatLibrariesRepeatOnlyIfNothingElseHasWritten) {
  using enum statemachine::CommandStatus;
  EXPECT_EQ(code_among_writes(kTryAgain, 1), "TRYAGAIN");
  EXPECT_EQ(code_among_writes(kTryAgain, 2), "UNAVAILABLE");
  EXPECT_EQ(code_among_writes(kNotSent, 1), "LOADING");
  EXPECT_EQ(code_among_writes(kNotSent, 2), "UNAVAILABLE");
  EXPECT_FALSE(is_unexecuted(ReplyShape::kService, kOutcomeUnknown));
}

}  // namespace
}  // namespace annulus::proxy
