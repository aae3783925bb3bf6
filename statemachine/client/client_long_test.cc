// Commands that fit no value, from the client's side.
#include "tests/support/client_fixture.h"

namespace annulus::statemachine {
namespace {

class ClientLongTest : public ClientTest {
 protected:
  /// PUTs of a kilobyte each in one command: `count` of them.
  std::uint64_t put_many(const std::string& name, std::uint32_t count, const std::string& value,
                         Nanos deadline = 0) {
    std::vector<std::string> texts;
    for (std::uint32_t i = 0; i < count; ++i) {
      texts.push_back(name + std::to_string(i));
      texts.push_back(value);
    }
    std::vector<kv::Bytes> items;
    for (const std::string& one : texts) items.push_back(bytes(one));
    return submit({.op = kv::KvOp::kPutMany, .items = items}, deadline);
  }
  void expect_nothing_kept() {
    for (auto& replica : replicas_) {
      EXPECT_TRUE(replica->sessions().long_commands().empty());
    }
  }
};

INSTANTIATE_TEST_SUITE_P(Modes, ClientLongTest, testing::Bool(), [](const auto& parameter) {
  return parameter.param ? "ClientServer" : "Replicated";
});

TEST_P(ClientLongTest, ACommandOfAMegabyteIsOneCommand) {
  start();
  const auto before = put("a0", "before");
  const auto many = put_many("a", 1'000, std::string(1'000, 'x'));
  const auto after = read("a0");
  EXPECT_EQ(end_of(before).status, CommandStatus::kOk);
  EXPECT_EQ(end_of(many).status, CommandStatus::kOk);
  EXPECT_EQ(end_of(after).reply, std::string(1'000, 'x')) << "a later command overtook it";
  EXPECT_EQ(end_of(read("a999")).reply, std::string(1'000, 'x'));
  EXPECT_EQ(count(ClientCounter::kLongCommands), 1u);
  expect_replicas_equal();
  expect_nothing_kept();
}

TEST_P(ClientLongTest, ExecutedOnceThroughLossDuplicationAndReordering) {
  start();
  lossy_->set({.loss = 0.05, .duplicate = 0.1, .reorder = 0.1});
  for (int i = 0; i < 10; ++i) {
    put_many("b" + std::to_string(i), 100, std::string(1'000, 'y'), 60 * kSecond);
    increment("n");
  }
  ASSERT_TRUE(all_ended(60 * kSecond));
  lossy_->set({});
  for (const auto& [tag, end] : ended_) EXPECT_EQ(end.status, CommandStatus::kOk) << tag;
  EXPECT_EQ(end_of(read("n")).reply, "10");
  EXPECT_EQ(end_of(read("b999")).reply, std::string(1'000, 'y'));
  expect_replicas_equal();
}

TEST_P(ClientLongTest, PiecesDoNotWaitForTheFirstOne) {
  start();
  for (auto& replica : replicas_) replica->stopped = true;
  const auto many = put_many("a", 150, std::string(1'000, 'x'));
  for (int turns = 0; turns < 20; ++turns) turn();
  EXPECT_EQ(count(ClientCounter::kPieces), 3u);
  for (auto& replica : replicas_) replica->stopped = false;
  EXPECT_EQ(end_of(many).status, CommandStatus::kOk);
}

TEST_P(ClientLongTest, APieceDoesNotSpillIntoASecondFrame) {
  const std::uint32_t frame_bytes = consensus::fragment_bytes(lossy_->frame_bytes_max());
  options_.value_bytes_max = frame_bytes + 200;
  start();
  EXPECT_EQ(end_of(put_many("a", 200, std::string(1'000, 'x'))).status, CommandStatus::kOk);
  EXPECT_LE(count(ClientCounter::kBatchBytes), count(ClientCounter::kBatches) * frame_bytes);
}

TEST_P(ClientLongTest, CommandsThatFindNoRoomAreSentAgain) {
  options_.value_bytes_max = 4'096;
  start();
  std::vector<SessionHandle> sessions(24);  // The replicas have room for 16 bodies.
  for (SessionHandle& session : sessions) session = *client_->open_session(8);
  ASSERT_TRUE(run_until([&] { return client_->session_ready(sessions.back()); }));
  for (const SessionHandle session : sessions) {
    session_ = session;
    put_many("a", 5, std::string(1'000, 'x'));
  }
  ASSERT_TRUE(all_ended(60 * kSecond));
  for (const auto& [tag, end] : ended_) EXPECT_EQ(end.status, CommandStatus::kOk) << tag;
  EXPECT_GT(count(ClientCounter::kPieces), 2 * sessions.size()) << "no piece was refused";
  expect_replicas_equal();
  expect_nothing_kept();
}

TEST_P(ClientLongTest, OtherSessionsDoNotWaitForIt) {
  start();
  const SessionHandle other = *client_->open_session(8);
  ASSERT_TRUE(run_until([&] { return client_->session_ready(other); }));
  const auto many = put_many("c", 4'000, std::string(1'000, 'z'));
  EXPECT_EQ(try_submit({.op = kv::KvOp::kCount}, 900), SubmitOutcome::kWindowFull);
  std::swap(session_, const_cast<SessionHandle&>(other));
  const auto quick = put("quick", "v");
  EXPECT_EQ(end_of(quick).status, CommandStatus::kOk);
  EXPECT_FALSE(ended_.contains(many));
  EXPECT_EQ(end_of(many).status, CommandStatus::kOk);
}

TEST_P(ClientLongTest, PastItsDeadlineItWasNotExecuted) {
  start();
  lossy_->set({.loss = 1});
  const auto many = put_many("d", 1'000, std::string(1'000, 'x'), 50 * kMillisecond);
  EXPECT_EQ(end_of(many).status, CommandStatus::kNotSent);
  lossy_->set({});
  EXPECT_EQ(end_of(read("d0")).status, CommandStatus::kNotFound);
  EXPECT_EQ(end_of(put("k", "v")).status, CommandStatus::kOk);
  expect_nothing_kept();
}

TEST_P(ClientLongTest, ASessionClosedMeanwhileEndsAfterIt) {
  start();
  const auto many = put_many("e", 1'000, std::string(1'000, 'x'));
  client_->close_session(session_, now_);
  EXPECT_EQ(end_of(many).status, CommandStatus::kOk);
  ASSERT_TRUE(run_until([&] { return replicas_[0]->sessions().count() == 0; }));
  EXPECT_EQ(client_->outstanding(), 0u);
  expect_nothing_kept();
}

/// The replicas have less session memory than one of its replies takes.
class UncachedReplyTest : public ClientTest {
 protected:
  UncachedReplyTest()
      : ClientTest({.sessions_max = 8, .segment_bytes = 4'096, .segments_max = 2}) {}
};
INSTANTIATE_TEST_SUITE_P(Replicated, UncachedReplyTest, testing::Values(false));

TEST_P(UncachedReplyTest, AReplyThatOthersDidNotKeepIsWaitedFor) {
  start(32, 8);
  end_of(put("k", std::string(9'000, 'x')));
  replicas_[0]->stopped = true;
  std::vector<std::uint64_t> tags;
  for (int i = 0; i < 20; ++i) {
    tags.push_back(submit({.op = kv::KvOp::kPut,
                           .flags = kv::kReturnOld,
                           .key = bytes("k"),
                           .value = bytes(std::string(9'000, 'x'))}));
    for (int turns = 0; turns < 20; ++turns) turn();
  }
  replicas_[0]->stopped = false;
  for (const std::uint64_t tag : tags) {
    EXPECT_EQ(end_of(tag).status, CommandStatus::kOk) << "its own replica was only late";
  }
  EXPECT_GT(count(ClientCounter::kReplyDropUnwanted), 0u) << "nobody else was asked";
}

TEST_P(ClientLongTest, WhatFitsAValueToTheLastByteGoesWhole) {
  start();
  const std::uint32_t whole = whole_body_bytes_max(options_.value_bytes_max);
  for (const std::uint32_t bytes_of_body : {whole, whole + 1}) {
    std::span<std::byte> body;
    ASSERT_EQ(client_->submit(session_, kKv, 0, bytes_of_body, ++tag_, now_, body),
              SubmitOutcome::kAccepted);
    std::fill(body.begin(), body.end(), std::byte{0});
    EXPECT_EQ(end_of(tag_).status, CommandStatus::kMalformed) << "no command of the service";
    EXPECT_EQ(count(ClientCounter::kLongCommands), bytes_of_body - whole);
  }
}

TEST_P(ClientLongTest, GoToTheirPartitionOnly) {
  options_.partitions = consensus::PartitionMask{1};
  start();
  std::span<std::byte> body;
  ASSERT_EQ(client_->submit(session_, kKv, 0, 100'000, ++tag_, now_, body),
            SubmitOutcome::kAccepted);
  std::fill(body.begin(), body.end(), std::byte{0});
  EXPECT_EQ(end_of(tag_).status, CommandStatus::kMalformed) << "no command of the service";
}

}  // namespace
}  // namespace annulus::statemachine
