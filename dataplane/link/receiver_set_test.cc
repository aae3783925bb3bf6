// The rules of a link to a group: host 0 sends, hosts 1 and 2 vote, and hosts 3 and 4 do not.
#include <gtest/gtest.h>

#include "tests/support/link_fixture.h"

namespace annulus::dataplane {
namespace {

using support::Bytes;

/// The parameter says whether the group has a multicast address.
class GroupLinkTest : public support::LinkTest, public ::testing::WithParamInterface<bool> {
 protected:
  GroupLinkTest() {
    name({1, 2, 3, 4});
    warm_up(0, kGroup);
  }
  void name(std::initializer_list<std::uint32_t> members, bool may_lag = false,
            std::uint32_t behind = 0) {
    ReceiverGroup group{.name = kGroup, .multicast = GetParam(), .voters_needed = 1};
    for (const std::uint32_t i : members)
      group.receivers.push_back({address(i), i < 3, i >= 3 && may_lag, i == behind});
    host(0).links->set_group(group);
  }
  void kill(std::initializer_list<std::uint32_t> dead) {
    lose_ = [hosts = std::vector(dead)](const Packet& packet) {
      return std::ranges::count(hosts, packet.to) != 0;
    };
  }
  /// Sends more than a window holds, and returns the frames.
  std::vector<Bytes> send_many() {
    std::vector<Bytes> frames;
    frames.reserve(8);
    for (int i = 0; i < 8; ++i) frames.push_back(send(0, kGroup, 60'000));
    return frames;
  }
  /// Keeps the link full for 6 ms, in which the `slow` hosts seldom run.
  void send_while_slow(std::initializer_list<std::uint32_t> slow) {
    for (int step = 0; step < 20; ++step) {
      while (host(0).links->link_state(kGroup).room_bytes != 0) send(0, kGroup, 60'000);
      for (const std::uint32_t i : slow) host(i).runs = false;
      run(300 * kMicrosecond);
      for (const std::uint32_t i : slow) host(i).runs = true;
      run(1);
      sent_.clear();
    }
    run(5 * kMillisecond);
  }
};

TEST_P(GroupLinkTest, RepairGoesOnlyToTheReceiverThatLostThePacket) {
  int packets = 0;
  lose_ = [&](const Packet& packet) { return packet.to == 3 && ++packets == 7; };
  const Bytes frame = send(0, kGroup, 28'000);  // 20 packets
  run(kMillisecond);
  for (std::uint32_t i = 1; i < 5; ++i) {
    EXPECT_EQ(host(i).received, std::vector<Bytes>{frame});
    EXPECT_EQ(data_packets(i), i == 3 ? 21U : 20U);
  }
}

TEST_P(GroupLinkTest, BriefPauseOfOneReceiverPacesAll) {
  host(3).runs = false;
  const std::vector<Bytes> frames = send_many();
  run(kMillisecond);
  EXPECT_LT(host(1).received.size(), 3U);
  host(3).runs = true;
  run(kMillisecond);
  EXPECT_EQ(host(3).received, frames);
  EXPECT_EQ(count(0, LinkCounter::kReceiversLeftBehind), 0U);
}

TEST_P(GroupLinkTest, DeadSpareAndReplicasAreLeftBehindWithinMillisecondsAndRejoin) {
  kill({2, 3, 4});
  const std::vector<Bytes> frames = send_many();
  run(5 * kMillisecond);
  EXPECT_EQ(host(1).received, frames);
  EXPECT_FALSE(link_holds_last_payload());
  kill({});
  send(0, kGroup, 100, Priority::kControl);
  run(kMillisecond);
  EXPECT_EQ(count(0, LinkCounter::kReceiversRejoined), 3U);
  int packets = 0;
  lose_ = [&](const Packet& packet) { return packet.to == 3 && ++packets == 2; };
  const Bytes repaired = send(0, kGroup, 28'000);
  run(kMillisecond);
  EXPECT_EQ(host(3).received.back(), repaired);
}

TEST_P(GroupLinkTest, VoterThatAMajorityNeedsIsWaitedForUntilAnotherIsBack) {
  kill({1, 2});
  const std::vector<Bytes> frames = send_many();
  run(500 * kMillisecond);
  EXPECT_EQ(count(0, LinkCounter::kReceiversLeftBehind), 1U);
  EXPECT_TRUE(host(0).links->link_state(kGroup).silent);
  EXPECT_LT(host(3).received.size(), 3U);
  kill({2});
  send(0, kGroup, 100, Priority::kControl);
  run(5 * kMillisecond);
  EXPECT_EQ(host(1).received.size(), frames.size() + 1);
}

TEST_P(GroupLinkTest, HeartbeatsGetOutThoughANeededVoterIsSilent) {
  kill({1, 2});
  for (std::size_t heartbeats = 1; heartbeats <= links::kSequenceSpan + 100; ++heartbeats) {
    send(0, kGroup, 100, Priority::kControl);
    run(2 * kLatency);
    ASSERT_EQ(host(3).received.size(), heartbeats);
  }
}

TEST_P(GroupLinkTest, SlowVoterIsLeftBehindButASlowReplicaIsNot) {
  for (const std::uint32_t slow : {3, 2}) {
    EXPECT_EQ(count(0, LinkCounter::kReceiversLeftBehind), 0U);
    send_while_slow({slow});
  }
  EXPECT_EQ(count(0, LinkCounter::kReceiversLeftBehind), 1U);
  EXPECT_EQ(count(0, LinkCounter::kReceiversRejoined), 0U);
}

TEST_P(GroupLinkTest, SlowReplicaThatMayLagIsLeftBehindUnlessAnotherIsSlowToo) {
  name({1, 2, 3, 4}, true);
  send_while_slow({3, 4});
  EXPECT_EQ(count(0, LinkCounter::kReceiversLeftBehind), 0U);
  send_while_slow({2, 4});  // the two nodes of one server
  EXPECT_EQ(count(0, LinkCounter::kReceiversLeftBehind), 2U);
}

TEST_P(GroupLinkTest, VoterThatIsBehindPacesTheLinkOnlyIfAMajorityNeedsIt) {
  name({1, 2, 3, 4}, false, 2);
  host(2).runs = false;
  const std::vector<Bytes> frames = send_many();
  run(kMillisecond);
  EXPECT_EQ(host(1).received, frames);
  host(2).runs = true;
  send(0, kGroup, 100, Priority::kControl);
  run(kMillisecond);
  EXPECT_EQ(count(0, LinkCounter::kReceiversRejoined), 0U);
  kill({1});
  for (int i = 0; i < 10; ++i) {
    send(0, kGroup, 100, Priority::kControl);
    run(kMillisecond);
  }
  EXPECT_EQ(count(0, LinkCounter::kReceiversRejoined), 1U);
}

TEST_P(GroupLinkTest, ReplicaThatAnswersButNeverGetsFullPacketsIsLeftBehind) {
  lose_ = [](const Packet& packet) { return packet.to == 3 && packet.bytes.size() > 1'000; };
  const std::size_t frames = send_many().size();
  for (int i = 0; i < 40; ++i) {
    send(0, kGroup, 100, Priority::kControl);
    run(kMillisecond / 2);
  }
  EXPECT_EQ(host(1).received.size(), frames + 40);
}

TEST_P(GroupLinkTest, NewSenderLeavesMembersThatNeverAnsweredBehindWithinMilliseconds) {
  restart(0);
  name({1, 2, 3, 4});
  kill({2, 4});
  const std::vector<Bytes> frames = send_many();
  run(6 * kMillisecond);
  EXPECT_EQ(host(1).received, frames);
}

TEST_P(GroupLinkTest, OnlyRepairsBesideAMulticastAreMarkedAsASideChannel) {
  int packets = 0;
  lose_ = [&](const Packet& packet) { return packet.to == 3 && ++packets == 7; };
  send(0, kGroup, 28'000);
  run(kMillisecond);
  int unicasts = 0;
  for (const Packet& packet : sent_) {
    if (!packet.has_data()) continue;
    unicasts += packet.multicast ? 0 : 1;
    EXPECT_EQ(packet.parsed().has(links::kSideChannel), GetParam() && !packet.multicast);
  }
  EXPECT_GT(unicasts, 0) << "nothing was repaired";
}

TEST_P(GroupLinkTest, ReceiverThatIsNoMemberAnyMoreIsNotWaitedFor) {
  kill({4});
  const std::vector<Bytes> frames = send_many();
  name({1, 2, 3});
  run(kMillisecond);
  EXPECT_EQ(host(3).received, frames);
}

TEST_P(GroupLinkTest, ProbeThatFillsTheGapOfAnotherReceiverDoesNotDelayItsRepairs) {
  std::array<int, 5> packets_until_loss{};
  lose_ = [&](Packet packet) {
    if (packet.has_data() && --packets_until_loss[packet.to] == 0) return true;
    if (packet.to != 4) return false;
    packet.arrives += 4 * kLatency;  // Host 3 is nearer, and is therefore probed first.
    host(4).device.queue.push_back(packet);
    return true;
  };
  warm_up(0, kGroup);
  packets_until_loss[3] = packets_until_loss[4] = 1;
  send(0, kGroup, 2'000);
  run(kMillisecond);
  packets_until_loss[4] = 2;
  const Bytes frame = send(0, kGroup, 10'000);
  run(12 * kLatency);
  EXPECT_EQ(host(4).received.back(), frame);
}

TEST(ReceiverSetTest, VoterIsNotBlamedWhileItsWindowGrowsQuickly) {
  Counters<LinkCounter> counters;
  links::ReceiverSet set(1'472, counters);
  const std::array<ReceiverGroup::Receiver, 2> voters{{{{1, 7}, true}, {{2, 7}, true}}};
  set.set(voters, 1, 1);
  links::ReceiverSet::Member& member = set.members()[0];
  member.blocks = true;
  Nanos now = kSecond;
  for (const bool grows : {true, false}) {
    if (grows) member.recipient.on_window_limited(false);
    const links::AckHeader header{.newest_number = grows ? 1U : 2U,
                                  .newest_sent_at = static_cast<std::uint32_t>(now - kMillisecond),
                                  .room_kib = 1'000};
    member.recipient.on_ack({&header, {}}, now, 0, counters);
    for (int step = 0; step < 10; ++step) set.note_blocking(now += kMillisecond / 2);
    EXPECT_EQ(member.active, grows);
  }
}

INSTANTIATE_TEST_SUITE_P(MulticastOrCopies, GroupLinkTest, ::testing::Bool());

}  // namespace
}  // namespace annulus::dataplane
