// How the sequencer follows the feature level and the founding for named sessions.
#include "statemachine/sessions/session_names.h"
#include "tests/support/engine_fixture.h"

namespace annulus::statemachine {
namespace {

class NamesInSequencerTest : public testing::Test {
 protected:
  void change_members(std::uint16_t level, std::uint64_t random) {
    consensus::Configuration members{.epoch = 2, .versions = consensus::Versions::at_level(level)};
    members.founding = consensus::make_founding_id(random, true);
    members.acceptors.push_back({consensus::NodeId{1}});
    members.learners.push_back({consensus::NodeId{20}});
    Bytes bytes(consensus::kConfigurationBytesMax);
    bytes.resize(encode(members, bytes));
    replica_.push(bytes, {consensus::kMembership, 1, 2}, ++instance_);
    replica_.poll();
  }
  CommandStatus execute(const TestCommand& command) {
    ++instance_;
    replica_.push(plain_batch({command}, instance_), value_id(instance_), instance_);
    replica_.poll();
    return replica_.answer(instance_).status;
  }
  CommandStatus open() {
    const auto kind = static_cast<std::uint8_t>(SystemCommand::kOpenNamedSession);
    Bytes body = system_body(OpenNamedSession{{kind, 1, 16, 8}, 0});
    body.push_back(std::byte{'n'});
    return execute({0, instance_, body, kSystemService});
  }
  CommandStatus write(std::uint64_t session, std::uint64_t sequence) {
    return execute({session, sequence, kv_body(kv::KvOp::kPut, "k", "v")});
  }

  Replica replica_{0};
  std::uint64_t instance_ = 0;
};

TEST_F(NamesInSequencerTest, TheCommandsAreUnknownAtLevel6) {
  change_members(6, 0x1234);
  ASSERT_EQ(execute({0, 99, open_body(8, 16, true), kSystemService}), CommandStatus::kOk);
  const std::uint64_t session = replica_.sessions().records().back().id;
  const std::uint64_t before = replica_.hashes().recomputed;
  EXPECT_EQ(open(), CommandStatus::kMalformed);
  const SystemHead close{static_cast<std::uint8_t>(SystemCommand::kCloseName), {}};
  EXPECT_EQ(execute({session, 1, system_body(close), kSystemService}), CommandStatus::kMalformed);
  EXPECT_EQ(replica_.hashes().recomputed, before);
}

TEST_F(NamesInSequencerTest, OnlyAnotherFoundingEndsTheHolders) {
  change_members(7, 0x1234);
  ASSERT_EQ(open(), CommandStatus::kOk);
  const std::uint64_t session = replica_.sessions().records().back().id;
  change_members(7, 0x1234);
  EXPECT_EQ(write(session, 1), CommandStatus::kOk);
  change_members(7, 0x5678);
  EXPECT_EQ(write(session, 2), CommandStatus::kNoSuchSession);
}

}  // namespace
}  // namespace annulus::statemachine
