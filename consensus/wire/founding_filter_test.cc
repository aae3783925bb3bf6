#include "consensus/wire/founding_filter.h"

#include <gtest/gtest.h>

#include <array>
#include <span>

#include "consensus/membership/membership.h"

namespace annulus::consensus {
namespace {

constexpr FoundingId kBorn = make_founding_id(1'000, true);
constexpr FoundingId kOtherBorn = make_founding_id(2'000, true);
constexpr FoundingId kRaised = make_founding_id(3'000, false);
constexpr FoundingId kOtherRaised = make_founding_id(4'000, false);

class FoundingFilterTest : public testing::Test {
 protected:
  /// A frame without an identity has a sequence number in its place.
  bool admits(std::uint32_t sender, FoundingId stamp, std::uint32_t epoch = 2) {
    const dataplane::FrameHeader header{
        .sender = sender, .config_epoch = epoch, .sequence = is_named(stamp) ? raw(stamp) : 1};
    Received in;
    in.from = {sender, 1};
    in.frame.header = &header;
    in.type = MessageType::kPull;
    return filter_.admits(in, now_);
  }

  Configuration members_{
      .epoch = 2,
      .acceptors = {{NodeId{1}, {1, 1}}, {NodeId{2}, {2, 1}}, {NodeId{3}, {3, 1}}},
      .learners = {{NodeId{4}, {4, 1}}}};
  FoundingFilter filter_{members_};
  Nanos now_ = kSecond;
};

TEST_F(FoundingFilterTest, ClusterBornWithAnIdentityRefusesOlderData) {
  filter_.learn(kBorn);
  EXPECT_TRUE(admits(2, kBorn));
  EXPECT_FALSE(admits(2, kOtherBorn));
  EXPECT_FALSE(admits(2, kNoFounding));
  EXPECT_FALSE(admits(4, kNoFounding));
  EXPECT_TRUE(admits(2, kNoFounding, 1)) << "A late founder has no identity yet.";
}

TEST_F(FoundingFilterTest, OnlyTheFirstProposalMayComeWithoutAnIdentity) {
  filter_.learn(kBorn);
  const auto admits_proposal = [this](std::uint64_t instance) {
    const dataplane::FrameHeader header{.sender = 2, .config_epoch = 1, .sequence = 1};
    const Phase2A proposal{.instance = instance};
    Received in;
    in.frame = {.header = &header, .message = std::as_bytes(std::span(&proposal, 1))};
    in.type = MessageType::kPhase2A;
    return filter_.admits(in, now_);
  };
  EXPECT_TRUE(admits_proposal(raw(kFirstInstance)));
  EXPECT_FALSE(admits_proposal(raw(kFirstInstance) + 1));
}

TEST_F(FoundingFilterTest, ClientsNeedNoIdentity) {
  filter_.learn(kBorn);
  EXPECT_TRUE(admits(0, kNoFounding));
  EXPECT_TRUE(admits(21, kNoFounding));
}

TEST_F(FoundingFilterTest, MemberThatWasDownWhileTheLevelRoseIsAdmitted) {
  filter_.learn(kRaised);
  EXPECT_TRUE(admits(2, kNoFounding));
  EXPECT_FALSE(admits(2, kOtherRaised));
}

TEST_F(FoundingFilterTest, OlderDataTakesOnlyAnIdentityThatWasDecidedLater) {
  filter_.learn(kUnnamedFounding);
  filter_.learn_from_frames();
  EXPECT_FALSE(admits(2, kBorn));
  EXPECT_EQ(filter_.own(), kUnnamedFounding);
  EXPECT_TRUE(admits(3, kRaised));
  EXPECT_EQ(filter_.own(), kRaised);
}

TEST_F(FoundingFilterTest, OnlyAMajorityAtTheSameTimeOutvotesIt) {
  filter_.learn(kBorn);
  admits(2, kOtherBorn);
  admits(2, kBorn);
  admits(3, kOtherBorn);
  admits(4, kOtherBorn);
  now_ += FoundingFilter::kForgetAfter;
  admits(2, kOtherBorn);
  EXPECT_FALSE(filter_.is_outvoted());
  admits(3, kOtherBorn);
  EXPECT_TRUE(filter_.is_outvoted());
}

TEST_F(FoundingFilterTest, ForeignAcceptorThatWasReplacedNoLongerCounts) {
  filter_.learn(kBorn);
  admits(2, kOtherBorn);
  members_.acceptors[1] = {NodeId{5}, {5, 1}};
  ++members_.epoch;
  admits(3, kOtherBorn);
  EXPECT_FALSE(filter_.is_outvoted());
}

TEST_F(FoundingFilterTest, ConfigurationHasAnIdentityOnlyFromItsLevelOn) {
  std::array<std::byte, kConfigurationBytesMax> buffer{};
  members_.founding = kRaised;
  members_.versions = Versions::at_level(first_level_with(&Rules::has_founding_id));
  const auto bytes = std::span(buffer).first(encode(members_, buffer));
  EXPECT_EQ(founding_in(bytes), kRaised);
  EXPECT_EQ(decode(bytes, {}).founding, kRaised);
  EXPECT_FALSE(valid_configuration(bytes.first(bytes.size() - 1)));
  members_.versions = Versions::at_level(first_level_with(&Rules::has_founding_id) - 1);
  EXPECT_FALSE(valid_configuration(std::span(buffer).first(encode(members_, buffer))));
}

}  // namespace
}  // namespace annulus::consensus
