// The rules of a link to one peer.
#include "dataplane/link/link_transport.h"

#include <gtest/gtest.h>

#include <random>
#include <set>

#include "tests/support/link_fixture.h"

namespace annulus::dataplane {
namespace {

using support::Bytes;
using support::LinkTest;

TEST_F(LinkTest, FramesOfEverySizeArriveWhole) {
  std::vector<Bytes> frames;
  for (std::uint32_t bytes = 1'380; bytes < 1'440; ++bytes) {
    frames.push_back(send(0, address(1), bytes));
  }
  for (const std::uint32_t bytes : {64U, 65U, 2'839U, 2'840U, 2'841U, kLinkFrameBytesMax}) {
    frames.push_back(send(0, address(1), bytes));
  }
  send(0, address(1), kLinkFrameBytesMax + 1);
  run(10 * kMillisecond);
  EXPECT_EQ(host(1).received, frames);
  EXPECT_EQ(count(0, LinkCounter::kDropTooLong), 1U);
  EXPECT_EQ(count(0, LinkCounter::kRepairs) + count(0, LinkCounter::kProbes), 0U);
}

TEST_F(LinkTest, EveryFrameArrivesOnceDespiteLossDuplicatesAndReordering) {
  for (std::uint32_t seed = 1; seed <= 6; ++seed) {
    std::mt19937 random(seed);
    lose_ = [&](const Packet& packet) {
      auto& queue = host(packet.to).device.queue;
      if (random() % 20 == 0) queue.push_back(packet);
      if (random() % 20 == 0 && queue.size() > 4) std::swap(queue.back(), queue[queue.size() - 4]);
      return random() % 100 < 4 * seed;
    };
    std::array<std::multiset<Bytes>, 2> expected;
    for (int i = 0; i < 150; ++i) {
      const auto from = static_cast<std::uint32_t>(random() % 2);
      const auto bytes = static_cast<std::uint32_t>(80 + random() % (i % 3 == 0 ? 20'000 : 400));
      const auto priority = static_cast<Priority>(random() % 4);
      expected[1 - from].insert(send(from, address(1 - from), bytes, priority));
      run(static_cast<Nanos>(random() % 20) * kMicrosecond);
    }
    run(900 * kMillisecond);
    for (std::uint32_t i = 0; i < 2; ++i) {
      const std::vector<Bytes> received = std::exchange(host(i).received, {});
      EXPECT_TRUE(std::multiset(received.begin(), received.end()) == expected[i]) << seed;
    }
    std::set<std::pair<std::uint32_t, std::uint64_t>> numbers;
    for (const Packet& packet : std::exchange(sent_, {})) {
      ASSERT_TRUE(numbers.emplace(packet.from, packet.parsed().header->number).second);
    }
  }
}

TEST_F(LinkTest, OnlyAPathThatDropsLargePacketsIsReported) {
  const auto reported_after_traffic = [&] {
    for (int i = 0; i < 100; ++i) {
      send(0, address(1), 5'000);
      send(0, address(1), 100, Priority::kControl);
      run(25 * kMillisecond);
    }
    return unpack_endpoint(count(0, LinkCounter::kLargePacketsLostTo));
  };
  lose_ = [](const Packet& packet) { return packet.bytes.size() > 1'400; };
  EXPECT_EQ(reported_after_traffic(), address(1));
  std::mt19937 random(1);
  lose_ = [&](const Packet&) { return random() % 4 == 0; };
  EXPECT_EQ(reported_after_traffic(), Endpoint{});
  lose_ = [](const Packet&) { return true; };
  EXPECT_EQ(reported_after_traffic(), Endpoint{});
  lose_ = nullptr;
  restart(1, {.reassembly_buffers = 1});
  host(1).keeps_frames = true;
  EXPECT_EQ(reported_after_traffic(), Endpoint{});
  EXPECT_GT(count(1, LinkCounter::kDropNoBuffer), 0U);
}

TEST_F(LinkTest, OnlyTheLostPacketIsSentAgain) {
  warm_up(0, address(1));
  int packets = 0;
  lose_ = [&](const Packet& packet) { return packet.has_data() && ++packets == 7; };
  const Bytes frame = send(0, address(1), 28'000);  // 20 packets
  run(4 * kLatency);
  EXPECT_EQ(host(1).received, std::vector<Bytes>{frame});
  run(10 * kMillisecond);
  EXPECT_EQ(data_packets(1), 21U);
}

TEST_F(LinkTest, PacketThatClosesAGapIsAcknowledgedAtOnce) {
  warm_up(0, address(1));
  send(0, address(1), 2'000);  // Two packets, of which only the second asks for an answer.
  auto& queue = host(1).device.queue;
  std::swap(queue[0], queue[1]);
  queue[1].arrives += kMicrosecond;
  run(2 * kLatency + 2 * kMicrosecond);
  EXPECT_FALSE(link_holds_last_payload());
}

TEST_F(LinkTest, LostTailIsProbedAfterAFewRoundTrips) {
  warm_up(0, address(1));
  int packets = 0;
  lose_ = [&](const Packet& packet) { return packet.has_data() && ++packets == 1; };
  const Bytes frame = send(0, address(1), 200);
  run(16 * kLatency);
  EXPECT_EQ(host(1).received, std::vector<Bytes>{frame});
  EXPECT_EQ(count(0, LinkCounter::kProbes), 1U);
}

TEST_F(LinkTest, ADeviceThatCanBeWaitedForHasItsAcknowledgementsHeldBack) {
  host(0).device.descriptor = 0;
  warm_up(0, address(1));
  send(0, address(1), 200);
  run(kMillisecond);
  EXPECT_EQ(sent_.size(), 1U);
  run(2 * kMillisecond);
  EXPECT_FALSE(link_holds_last_payload());
  EXPECT_EQ(count(0, LinkCounter::kProbes), 0U);
}

TEST_F(LinkTest, RepairsDoNotInflateTheRoundTrip) {
  warm_up(0, address(1));
  int packets = 0;
  lose_ = [&](const Packet& packet) { return packet.has_data() && ++packets % 4 != 0; };
  for (std::size_t frames = 1; frames <= 100; ++frames) {
    send(0, address(1), 200);
    run(400 * kMicrosecond);
    ASSERT_EQ(host(1).received.size(), frames);
  }
}

TEST_F(LinkTest, SenderStopsAtTheReceiversRoomAndTellsItsOwnerToWait) {
  warm_up(0, address(1));
  host(1).runs = false;
  int frames = 0;
  for (; host(0).links->link_state(address(1)).room_bytes != 0; ++frames) {
    send(0, address(1), 30'000);
  }
  EXPECT_GT(data_packets(1), 32U);
  EXPECT_LE(data_packets(1), 96U);
  EXPECT_TRUE(host(0).links->link_state(address(1)).holds(now_));
  host(1).runs = true;
  run(5 * kMillisecond);
  EXPECT_EQ(host(1).received.size(), static_cast<std::size_t>(frames));
  EXPECT_FALSE(host(0).links->link_state(address(1)).holds(now_));
}

TEST_F(LinkTest, LinksToOneReceiverShareItsRoom) {
  for (std::uint32_t from = 1; from < 5; ++from) {
    for (int i = 0; i < 40; ++i) send(from, address(0), 60'000);
  }
  run(40 * kLatency);
  host(0).runs = false;
  run(4 * kLatency);
  EXPECT_GT(host(0).device.queue.size(), 64U);
  EXPECT_LE(host(0).device.queue.size(), 128U);
}

TEST_F(LinkTest, ControlFramesBypassAFullWindowAndBulkFramesGoLast) {
  const Bytes first = send(0, address(1), 60'000);
  const Bytes bulk = send(0, address(1), 5'000, Priority::kBulk);
  const Bytes normal = send(0, address(1), 5'000);
  const Bytes control = send(0, address(1), 100, Priority::kControl);
  run(5 * kMillisecond);
  EXPECT_EQ(host(1).received, (std::vector<Bytes>{control, first, normal, bulk}));
}

TEST_F(LinkTest, FullDeviceQueueHoldsBackAllButControlFrames) {
  host(0).device.full = true;
  const Bytes normal = send(0, address(1), 5'000);
  const Bytes control = send(0, address(1), 100, Priority::kControl);
  run(kMillisecond);
  EXPECT_EQ(host(1).received, std::vector<Bytes>{control});
  host(0).device.full = false;
  run(kMillisecond);
  EXPECT_EQ(host(1).received, (std::vector<Bytes>{control, normal}));
}

TEST_F(LinkTest, SmallFramesThatWaitSharePackets) {
  host(0).device.full = true;
  for (int i = 0; i < 70; ++i) send(0, address(1), 200);
  host(0).device.full = false;
  run(kMillisecond);
  EXPECT_EQ(host(1).received.size(), 70U);
  EXPECT_EQ(data_packets(1), 10U);
}

TEST_F(LinkTest, AcknowledgementsRideOnTheAnswer) {
  warm_up(0, address(1));
  warm_up(1, address(0));
  for (int i = 0; i < 40; ++i) {
    send(i % 2, address(1 - i % 2), 200);
    run(kLatency + 1);
  }
  EXPECT_EQ(sent_.size(), 40U);
}

TEST_F(LinkTest, ALongFrameIsHeldUntilItIsAcknowledgedAndNoLonger) {
  const Bytes frame = send(0, address(1), 30'000);
  EXPECT_TRUE(link_holds_last_payload());
  run(10 * kMillisecond);
  EXPECT_EQ(host(1).received, std::vector<Bytes>{frame});
  EXPECT_FALSE(link_holds_last_payload());
}

TEST_F(LinkTest, ReplyThatWaitsIsCopiedAndAClientThatReadsNothingIsBounded) {
  host(1).runs = false;
  send(0, address(1), 30'000);
  EXPECT_TRUE(link_holds_last_payload());
  for (int i = 0; i < 1'100; ++i) {
    send(0, address(1), 3'000, Priority::kReply);
    if (i % 100 != 0) continue;
    ASSERT_TRUE(link_holds_last_payload());
    run(2 * links::ParcelPool::kBorrowFor + kLatency);
    ASSERT_FALSE(link_holds_last_payload());
  }
  EXPECT_EQ(count(0, LinkCounter::kDropQueueFull), 1'101 - links::SendQueue::kParcelsMax);
  const Bytes other = send(0, address(2), 3'000, Priority::kReply);
  run(kMillisecond);
  EXPECT_EQ(host(2).received, std::vector<Bytes>{other});
}

TEST_F(LinkTest, AYoungReplyIsNotCopiedTogetherWithAnOldOne) {
  host(1).runs = false;
  send(0, address(1), 3'000, Priority::kReply);
  run(links::ParcelPool::kBorrowFor / 2);
  send(0, address(1), 3'000, Priority::kReply);
  run(links::ParcelPool::kBorrowFor - kLatency);
  EXPECT_TRUE(link_holds_last_payload());
}

TEST_F(LinkTest, ManyOverdueRepliesAreCopiedOverSeveralTurns) {
  host(1).runs = false;
  send(0, address(1), 3'000, Priority::kReply);
  const Slice first = last_payload_;
  for (int i = 0; i < 200; ++i) send(0, address(1), 3'000, Priority::kReply);
  now_ += links::ParcelPool::kBorrowFor;
  poll(host(0));
  const auto is_held = [&] { return first.buffer()->references.load() > 1; };
  EXPECT_NE(is_held(), link_holds_last_payload());
  run(kMicrosecond);
  EXPECT_FALSE(is_held() || link_holds_last_payload());
}

TEST_F(LinkTest, RepliesArriveWholeWhenSomeAreCopiedAndOthersAcknowledged) {
  warm_up(0, address(2));
  host(2).received.clear();
  host(1).runs = false;
  std::array<std::vector<Bytes>, 2> expected;
  for (std::uint32_t i = 0; i < 40; ++i) {
    expected[i % 2].push_back(send(0, address(1 + i % 2), 3'000 + i, Priority::kReply));
    run(links::ParcelPool::kBorrowFor / 7);
  }
  host(1).runs = true;
  run(100 * kMillisecond);
  EXPECT_EQ(host(1).received, expected[0]);
  EXPECT_EQ(host(2).received, expected[1]);
}

TEST_F(LinkTest, LinkGivesUpOnASilentPeerAndWorksAgainAfterwards) {
  restart(1, {.reassembly_buffers = 1});
  warm_up(0, address(1));
  int packets = 0;
  lose_ = [&](const Packet&) { return ++packets > 3; };
  send(0, address(1), 30'000);
  run(10 * kMillisecond);
  EXPECT_TRUE(host(0).links->link_state(address(1)).silent);
  run(900 * kMillisecond);
  EXPECT_TRUE(link_holds_last_payload());
  run(200 * kMillisecond);
  EXPECT_FALSE(link_holds_last_payload());
  EXPECT_EQ(count(0, LinkCounter::kGaveUp), 1U);
  EXPECT_LT(count(0, LinkCounter::kProbes), 40U);
  EXPECT_TRUE(host(0).links->link_state(address(1)).silent);
  lose_ = nullptr;
  const Bytes frame = send(0, address(1), 30'000);  // It needs the buffer of the abandoned frame.
  run(kMillisecond);
  EXPECT_EQ(host(1).received, std::vector<Bytes>{frame});
}

TEST_F(LinkTest, SenderThatWasStalledDoesNotGiveUpOnItsPeer) {
  warm_up(0, address(1));
  lose_ = [](const Packet&) { return true; };
  const Bytes frame = send(0, address(1), 200);
  now_ += 15 * kSecond;  // Longer than an idle link lives.
  lose_ = nullptr;
  run(kMillisecond);
  EXPECT_EQ(host(1).received, std::vector<Bytes>{frame});
}

TEST_F(LinkTest, ReceiverWithoutBuffersSlowsItsSenderAndLosesNothing) {
  restart(1, {.reassembly_buffers = 2});
  host(1).keeps_frames = true;
  for (int i = 0; i < 6; ++i) send(0, address(1), 10'000);
  run(kMillisecond);
  EXPECT_EQ(host(1).received.size(), 2U);
  host(1).keeps_frames = false;
  host(1).kept.clear();
  run(5 * kMillisecond);
  EXPECT_EQ(host(1).received.size(), 6U);
}

TEST_F(LinkTest, EitherEndMayRestart) {
  warm_up(0, address(1));
  for (const std::uint32_t restarted : {0, 1, 0, 0, 1}) {
    restart(restarted);
    const Bytes frame = send(0, address(1), 30'000);
    run(5 * kMillisecond);
    EXPECT_EQ(std::exchange(host(1).received, {}), std::vector<Bytes>{frame});
    EXPECT_FALSE(link_holds_last_payload());
  }
}

TEST_F(LinkTest, AcknowledgementForAnEarlierStartIsIgnored) {
  send(0, address(1), 200);
  host(0).runs = false;
  run(kMillisecond);
  restart(0);
  int packets = 0;
  lose_ = [&](const Packet& packet) { return packet.has_data() && ++packets == 1; };
  send(0, address(1), 200);
  host(0).runs = true;
  run(10 * kMillisecond);
  EXPECT_EQ(host(1).received.size(), 2U);
}

TEST_F(LinkTest, IdleLinkExpiresAndItsSuccessorIsNotTakenForADuplicate) {
  restart(0, {.peers_max = 1});
  warm_up(0, address(1));
  send(0, address(2), 200);
  EXPECT_EQ(count(0, LinkCounter::kDropTooManyPeers), 1U);
  for (const std::uint32_t to : {2, 1}) {
    host(1).runs = false;  // It keeps its end of the old link.
    now_ += 11 * kSecond;
    run(1);
    const Bytes frame = send(0, address(to), 200);
    now_ += kLatency;
    host(1).runs = true;
    run(5 * kMillisecond);
    EXPECT_EQ(host(to).received, std::vector<Bytes>{frame});
  }
}

TEST_F(LinkTest, EveryDamagedHeaderIsRefused) {
  lose_ = [](const Packet&) { return true; };
  send(0, address(1), 3'000);
  host(0).runs = false;
  const Packet whole = sent_.front();
  // Damage to the first six bytes makes it a bare frame, which the roles refuse.
  for (std::uint32_t bit = 6 * 8; bit < links::kSegmentOverhead * 8; ++bit) {
    host(1).device.queue.push_back(whole);
    host(1).device.queue.back().bytes[bit / 8] ^= std::byte{1} << bit % 8;
  }
  run(kMillisecond);
  EXPECT_EQ(count(1, LinkCounter::kDropMalformed), (links::kSegmentOverhead - 6) * 8);
  EXPECT_EQ(count(1, LinkCounter::kAckPackets), 0U);
}

TEST_F(LinkTest, SegmentOutsideItsFrameIsRefusedThoughItsChecksumIsRight) {
  lose_ = [](const Packet&) { return true; };
  send(0, address(1), 3'000);
  host(0).runs = false;
  Packet packet = sent_.front();
  reinterpret_cast<links::SegmentHeader*>(&packet.bytes[links::kFramesOverhead])->offset = 2'000;
  links::seal_link_packet(std::span(packet.bytes).first(links::kSegmentOverhead));
  host(1).device.queue.push_back(packet);
  run(kMillisecond);
  EXPECT_EQ(count(1, LinkCounter::kDropMalformed), 1U);
}

TEST_F(LinkTest, OneMissingPacketStopsTheSenderAtTheSequenceSpanAndIsTheOnlyRepair) {
  warm_up(0, address(1));
  std::uint64_t missing = 0;
  lose_ = [&](const Packet& packet) {
    if (!packet.has_data()) return false;
    if (missing == 0) missing = packet.parsed().data->sequence;
    return packet.parsed().data->sequence == missing;
  };
  std::set<Bytes> frames;
  for (int i = 0; i < 40; ++i) frames.insert(send(0, address(1), 60'000));
  run(3 * kMillisecond);
  EXPECT_LE(host(1).received.size(), links::kSequenceSpan / 43);
  lose_ = nullptr;
  run(20 * kMillisecond);
  EXPECT_TRUE(std::set(host(1).received.begin(), host(1).received.end()) == frames);
  EXPECT_LE(count(1, LinkCounter::kDuplicates), 1U);
}

TEST_F(LinkTest, StateTellsWhichFramesAreStillHeldAndWhenSegmentsArrived) {
  warm_up(0, address(1));
  const Nanos first = now_;
  send(0, address(1), 200);
  run(100 * kMicrosecond);
  EXPECT_LT(host(1).links->link_state(address(0)).received_at, first);
  send(0, address(1), 100, Priority::kControl);
  EXPECT_FALSE(host(0).links->link_state(address(1)).holds(now_));
  send(0, address(1), 3'000);
  EXPECT_FALSE(host(0).links->link_state(address(1)).holds(first));
  EXPECT_TRUE(host(0).links->link_state(address(1)).holds(now_));
  run(kLatency + 1);
  EXPECT_GT(host(1).links->link_state(address(0)).received_at, first);
}

TEST_F(LinkTest, DeadClientsLeaveMemoryForTheRepliesOfOthers) {
  for (std::uint32_t client = 100; client < 164; ++client) {
    for (int i = 0; i < 100; ++i) send(0, address(client), 1'500, Priority::kReply);
  }
  const Bytes reply = send(0, address(1), 1'500, Priority::kReply);
  run(kMillisecond);
  EXPECT_EQ(host(1).received, std::vector<Bytes>{reply});
}

TEST_F(LinkTest, PausesOfTheSenderDoNotInflateTheRoundTrip) {
  warm_up(0, address(1));
  for (int call = 0; call < 25; ++call) {
    send(0, address(1), 200);
    host(0).runs = false;
    run(500 * kMillisecond);
    host(0).runs = true;
    run(1);
  }
  int packets = 0;
  lose_ = [&](const Packet& packet) { return packet.has_data() && ++packets == 1; };
  send(0, address(1), 200);
  run(kMillisecond);
  EXPECT_EQ(host(1).received.size(), 26U);
}

TEST_F(LinkTest, LinkGivesUpOnAPeerThatAnswersButNeverGetsFullPackets) {
  lose_ = [](const Packet& packet) { return packet.bytes.size() > 1'000; };
  send(0, address(1), 30'000);
  for (int i = 0; i < 1'200; ++i) {
    send(0, address(1), 100, Priority::kControl);
    run(kMillisecond);
  }
  EXPECT_EQ(count(0, LinkCounter::kGaveUp), 1U);
}

TEST_F(LinkTest, DatagramsAndOtherVersionsPassUnchanged) {
  const Bytes datagram = send(0, address(1), 200, Priority::kDatagram);
  ASSERT_EQ(sent_.size(), 1U);
  EXPECT_EQ(sent_[0].bytes, datagram);
  lose_ = [](const Packet&) { return true; };
  send(2, address(1), 200);
  Packet newer = sent_.back();
  newer.bytes[offsetof(FrameHeader, version)] = std::byte{kWireVersion + 1};
  host(1).device.queue.push_back(newer);
  run(100 * kMicrosecond);
  EXPECT_EQ(host(1).received, (std::vector<Bytes>{datagram, newer.bytes}));
}

TEST_F(LinkTest, AShortcutCarriesOnlyTheFramesForItsReceiverAndKeepsNoPayload) {
  host(0).links->add_shortcut_to(*host(1).links);
  host(1).keeps_frames = true;
  const Bytes other = send(0, address(2), 100);
  const std::vector frames{send(0, address(1), 64, Priority::kDatagram),
                           send(0, address(1), kLinkFrameBytesMax)};
  EXPECT_EQ(host(0).links->flush(now_), now_);
  run(5 * kMillisecond);
  ASSERT_EQ(host(1).received, frames);
  EXPECT_EQ(host(1).kept[0].from, address(0));
  EXPECT_EQ(host(2).received, std::vector<Bytes>{other});
  EXPECT_EQ(std::ranges::count(sent_, 1U, &Packet::to), 0);
  EXPECT_FALSE(link_holds_last_payload());
  EXPECT_LE(host(1).links->flush(now_), now_ + kMillisecond);
}

TEST_F(LinkTest, AShortcutLosesNothingWhenItIsFullOrItsReceiverHasNoBuffer) {
  restart(1, {.reassembly_buffers = 4});
  host(0).links->add_shortcut_to(*host(1).links);
  std::multiset<Bytes> frames;
  while (frames.size() < links::Shortcut::kCapacity + 10) frames.insert(send(0, address(1), 200));
  run(50 * kMillisecond);
  EXPECT_TRUE(std::multiset(host(1).received.begin(), host(1).received.end()) == frames);
  EXPECT_EQ(count(0, LinkCounter::kFramesByShortcut), links::Shortcut::kCapacity);
}

TEST_F(LinkTest, AFanoutCarriesTheAcknowledgementsOfItsReceivers) {
  host(0).links->set_group(
      {.name = kGroup, .multicast = false, .receivers = {{address(1)}, {address(2)}}});
  warm_up(1, address(0));
  const std::uint64_t ack_packets = count(0, LinkCounter::kAckPackets);
  send(1, address(0), 100, Priority::kControl);
  run(2 * kLatency);
  send(0, kGroup, 100, Priority::kControl);
  run(5 * kMillisecond);
  EXPECT_EQ(count(0, LinkCounter::kAckPackets), ack_packets);
  EXPECT_EQ(count(0, LinkCounter::kAcksPiggybacked), 1U);
  EXPECT_EQ(count(1, LinkCounter::kProbes), 0U);
}

TEST_F(LinkTest, AShortcutIsNotEmptiedFasterThanItsReceiverTakesFrames) {
  host(0).links->add_shortcut_to(*host(1).links);
  for (int turn = 0; turn < 10; ++turn) {
    for (int i = 0; i < 32; ++i) send(0, address(1), 100);
    RxFrame frame;
    EXPECT_EQ(host(1).links->receive(now_, {&frame, 1}), 1U);
  }
  // A growing backlog would keep the receiver from ever reading its device.
  EXPECT_LE(count(0, LinkCounter::kFramesByShortcut), links::Shortcut::kCapacity + 32);
}

}  // namespace
}  // namespace annulus::dataplane
