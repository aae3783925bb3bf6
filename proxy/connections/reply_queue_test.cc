#include "proxy/connections/reply_queue.h"

#include <gtest/gtest.h>

#include <string>

namespace annulus::proxy {
namespace {

class ReplyQueueTest : public testing::Test {
 protected:
  std::uint32_t submit() {
    const std::uint32_t tag = replies_.free_slot();
    replies_.add_slot(connection_, ReplyShape::kResp, 0);
    return tag;
  }
  void complete(std::uint32_t tag, const std::string& reply) {
    replies_.complete({.tag = tag}, 0,
                      [&](Connection&, Slot&, RespWriter& writer) { writer.simple(reply); });
  }
  Connection& admit() {
    CHECK(connections_.open().ok());
    connections_.hand_over({{.descriptor = socket_.get(), .input = InputBuffer()}}, connections_,
                           0);
    return connections_.all()[0];
  }
  std::string output() const {
    std::string text(connection_.out.bytes(), '\0');
    connection_.out.copy_to(text.data());
    return text;
  }

  dataplane::Descriptor socket_{socket(AF_INET, SOCK_STREAM, 0)};
  SharedState shared_{.options = {.clients_max = 1}};
  ThreadState state_{shared_};
  PerThread<ConnectionTable> tables_;
  ConnectionTable connections_{state_, tables_};
  ChunkPool chunks_{64};
  ReplyQueue replies_{state_, connections_, chunks_, 2};
  Connection& connection_ = admit();
};

TEST_F(ReplyQueueTest, HoldsShortAndLongRepliesBackUntilEarlierOnesAreThere) {
  const std::string text(Slot::kShortBytes, 'x');
  const std::uint32_t first = submit();
  replies_.answer_ok(connection_);
  complete(submit(), text);
  EXPECT_EQ(output(), "");
  complete(first, "first");
  EXPECT_EQ(output(), "+first\r\n+OK\r\n+" + text + "\r\n");
  EXPECT_EQ(connection_.pending, 0u);
  EXPECT_EQ(connections_.dirty().size(), 1u);
}

TEST_F(ReplyQueueTest, SlotOfAClientThatHasLeftIsTakenUntilTheClusterAnswers) {
  std::uint32_t last = 0;
  while (replies_.free_slot() != kNone) last = submit();
  replies_.forget(connection_);
  EXPECT_EQ(replies_.free_slot(), kNone);
  complete(last, "late");
  EXPECT_EQ(replies_.free_slot(), last);
  EXPECT_EQ(output(), "");
}

}  // namespace
}  // namespace annulus::proxy
