// Who cannot work together says so on both sides, once, and nobody answers an answer.
#include "consensus/wire/version_handshake.h"

#include <gtest/gtest.h>

#include "dataplane/local/local_transport.h"
#include "tests/support/frames.h"

namespace annulus::consensus {
namespace {

using namespace support;
using dataplane::FrameHeader;

/// Three acceptors and a learner on the in-process switch, each with a port and a handshake.
class VersionHandshakeTest : public testing::Test {
 protected:
  static constexpr std::uint32_t kNodes = 4;
  struct Node {
    std::unique_ptr<VersionHandshake> handshake;
    std::unique_ptr<Port> port;
  };

  VersionHandshakeTest() : configuration_(configuration(3, 1)) {
    std::vector<Endpoint> endpoints;
    for (std::uint32_t i = 0; i < kNodes; ++i) endpoints.push_back(endpoint_of(id(i)));
    switch_ = std::make_unique<dataplane::LocalSwitch>(
        endpoints, dataplane::LocalOptions{.mtu = 9'000, .link_depth = 256});
  }
  ~VersionHandshakeTest() override { switch_->clear(); }
  static NodeId id(std::uint32_t i) { return i < 3 ? acceptor_id(i) : learner_id(0); }

  VersionHandshake& start(std::uint32_t i, std::string_view settings, std::uint64_t epoch = 1,
                          bool serves = true, std::uint64_t cluster = kCluster) {
    nodes_[i].handshake = std::make_unique<VersionHandshake>(settings);
    if (serves) nodes_[i].handshake->serve();
    nodes_[i].port = std::make_unique<Port>(switch_->transport(i),
                                            PortIdentity{.cluster = cluster,
                                                         .node = id(i),
                                                         .epoch = epoch,
                                                         .handshake = nodes_[i].handshake.get()},
                                            configuration_, kValueBytesMax);
    return *nodes_[i].handshake;
  }
  void run(int turns, Nanos step = kMillisecond) {
    for (int turn = 0; turn < turns; ++turn) {
      now_ += step;
      for (Node& node : nodes_) {
        if (node.port) Port::release(node.port->receive(now_));
      }
    }
  }
  std::vector<Heard> heard(std::uint32_t i) {
    std::vector<Heard> all;
    for (Heard each; nodes_[i].handshake->next(each);) all.push_back(each);
    return all;
  }
  std::uint64_t sent(std::uint32_t i) {
    return switch_->transport(i).counters()[dataplane::TransportCounter::kTxFrames].get();
  }
  /// From node 1 to node 0: a frame of another release.
  void send_of_version(std::uint8_t version, MessageType type) {
    FrameHeader header{};
    seal_frame(header, static_cast<std::uint8_t>(type), 0, 0, 0,
               {kCluster, raw(id(1)), 0, 1, 1, 1});
    header.version = version;
    dataplane::TxFrame tx{endpoint_of(id(0)), std::as_bytes(std::span(&header, 1)), {}};
    switch_->transport(1).transmit(now_, {&tx, 1});
  }

  Configuration configuration_;
  std::unique_ptr<dataplane::LocalSwitch> switch_;
  std::array<Node, kNodes> nodes_;
  Nanos now_ = kSecond;
};

TEST_F(VersionHandshakeTest, AStatusThatArrivesAfterTheStartIsNotTakenForSettings) {
  start(0, "a = 1\n").publish("{\"name\":\"acceptor1\"}");
  VersionHandshake& asker = start(1, "");
  asker.ask(endpoint_of(id(0)), *nodes_[1].port, now_);
  start(1, "a = 1\n");
  run(5);
  const std::vector<Heard> all = heard(1);
  ASSERT_FALSE(all.empty());
  for (const Heard& each : all) EXPECT_EQ(each.discord, Discord::kNone);
}

TEST_F(VersionHandshakeTest, OtherSettingsAreHeardOfByBoth) {
  start(0, "[limits] window = 256\n");
  start(1, "[limits] window = 512\n");
  start(3, "[limits] window = 256\n");
  run(5);
  std::uint32_t apart = 0;
  for (const Heard& each : heard(0)) {
    EXPECT_EQ(each.discord == Discord::kSettings, each.node == id(1));
    apart += each.discord == Discord::kSettings;
    if (each.node == id(1)) {
      EXPECT_EQ(each.text(), "[limits] window = 512\n");
    }
  }
  EXPECT_GE(apart, 1u);
  const std::vector<Heard> other = heard(1);
  ASSERT_FALSE(other.empty());
  for (const Heard& each : other) EXPECT_EQ(each.discord, Discord::kSettings);
}

TEST_F(VersionHandshakeTest, WhoWaitsToBeAdmittedCrowdsNobodyOut) {
  start(0, "a = 1\n");
  VersionHandshake& handshake = start(3, "a = 1\n", 1, false);
  nodes_[3].port = std::make_unique<Port>(
      switch_->transport(3), PortIdentity{.cluster = kCluster, .epoch = 1, .handshake = &handshake},
      configuration_, kValueBytesMax);
  run(500);
  EXPECT_EQ(heard(0).size(), 1u);
}

TEST_F(VersionHandshakeTest, AFrameOfAnotherWireVersionIsAnsweredAndAnAnswerIsNot) {
  start(0, "a = 1\n");
  run(1);
  const std::uint64_t before = sent(0);
  send_of_version(99, MessageType::kSubmit);
  run(1);
  const auto told = heard(0);
  ASSERT_EQ(told.size(), 1u);
  EXPECT_EQ(told[0].discord, Discord::kWireVersion);
  EXPECT_EQ(told[0].from, endpoint_of(id(1)));
  EXPECT_EQ(to_string(told[0], kCluster), "uses wire version 99, but this release uses " +
                                              std::to_string(dataplane::kWireVersion));
  EXPECT_EQ(sent(0), before + 1);
  std::array<dataplane::RxFrame, 4> frames;
  ASSERT_GE(switch_->transport(1).receive(now_, frames), 1u);

  now_ += 2 * VersionHandshake::kInterval;
  run(1);  // greets again
  const std::uint64_t later = sent(0);
  send_of_version(99, MessageType::kGreetingAnswer);
  run(1);
  EXPECT_EQ(heard(0).size(), 1u);
  EXPECT_EQ(sent(0), later);
}

TEST_F(VersionHandshakeTest, NodesOfTwoClustersHearOfEachOtherOnceASecond) {
  start(0, "a = 1\n");
  start(1, "a = 1\n", 1, true, kCluster + 1);
  run(100);
  for (const std::uint32_t i : {0u, 1u}) {
    const auto told = heard(i);
    ASSERT_EQ(told.size(), 1u) << i;
    EXPECT_EQ(told[0].discord, Discord::kCluster);
    EXPECT_EQ(told[0].theirs, i == 0 ? kCluster + 1 : kCluster);
  }
  EXPECT_LE(sent(0) + sent(1), 8u);
}

TEST_F(VersionHandshakeTest, GarbledFrameIsNoOtherCluster) {
  start(0, "a = 1\n");
  FrameHeader header{};
  seal_frame(header, static_cast<std::uint8_t>(MessageType::kSubmit), 0, 0, 0,
             {kCluster, raw(id(1)), 0, 1, 1, 1});
  header.cluster = kCluster + 1;
  dataplane::TxFrame tx{endpoint_of(id(0)), std::as_bytes(std::span(&header, 1)), {}};
  switch_->transport(1).transmit(now_, {&tx, 1});
  run(2);
  EXPECT_TRUE(heard(0).empty());
}

TEST_F(VersionHandshakeTest, WhoAsksIsToldHowANodeStandsAndIsNoPeer) {
  VersionHandshake& node = start(0, "a = 1\n");
  VersionHandshake& client = start(3, "");
  const auto ask = [&] {
    client.ask(endpoint_of(id(0)), *nodes_[3].port, now_);
    run(2);
    const std::vector<Heard> told = heard(3);
    return told.size() == 1 ? std::string(told[0].text()) : "";
  };
  EXPECT_EQ(ask(), "a = 1\n") << "it has nothing to tell yet";
  node.publish("stands well");
  EXPECT_EQ(ask(), "stands well");
  EXPECT_TRUE(heard(0).empty());
}

TEST_F(VersionHandshakeTest, AClientHearsWhyItIsRefusedAndGreetsNobody) {
  start(0, "a = 1\n");
  start(3, "", 1, true, kCluster + 1);
  run(5);
  EXPECT_EQ(sent(3), 0u);
  Effects effects;
  effects.send_now(endpoint_of(id(0)), MessageType::kReject, Reject{1ull, 1ull});
  nodes_[3].port->send(now_, effects);
  run(5);
  const auto told = heard(3);
  ASSERT_EQ(told.size(), 1u);
  EXPECT_EQ(told[0].discord, Discord::kCluster);
  EXPECT_EQ(told[0].theirs, kCluster);
  EXPECT_EQ(sent(3), 1u);
}

TEST_F(VersionHandshakeTest, WhoTookPartUnderAnotherEpochIsRemembered) {
  const auto remembered = [&] {
    run(20);
    const auto all = heard(2);
    EXPECT_FALSE(all.empty());
    return std::any_of(all.begin(), all.end(), [](const Heard& each) { return each.remembers; });
  };
  start(0, "a = 1\n");
  start(2, "a = 1\n", 5, false);
  EXPECT_FALSE(remembered());
  start(2, "a = 1\n", 6, false);  // it had said nothing yet
  EXPECT_FALSE(remembered());
  start(2, "a = 1\n", 7);
  run(20);
  start(2, "a = 1\n", 8, false);
  EXPECT_TRUE(remembered());
}

}  // namespace
}  // namespace annulus::consensus
