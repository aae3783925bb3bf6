#include "proxy/features/sentinel/proxy_directory.h"

#include <gtest/gtest.h>

#include <map>
#include <random>
#include <set>

#include "proxy/features/sentinel/client_network.h"
#include "proxy/features/sentinel/sentinel_events.h"

namespace annulus::proxy {
namespace {

/// The proxies 1, 2 and 3 exchange their beacons. The host name of each is its id. Only a
/// further proxy has itself in its file.
class ProxyDirectoryTest : public testing::Test {
 protected:
  struct Peer {
    SentinelOptions options;
    PeerBeacons beacons{};
    ProxyDirectory directory{options, beacons};
    SentinelEvents events{options, directory};
    ProxyDirectory::OwnState own = kHealthy;
    std::string published{};
    ClientNetwork network{};
    ProbeCounts probes{.reached = 2};
  };
  static constexpr ProxyDirectory::OwnState kHealthy{Health::kReady, true};

  void start(std::uint32_t id, bool spreads = false) {
    SentinelOptions options{.master_name = "m", .spreads_clients = spreads};
    for (std::uint32_t each = 1; each <= std::max(id, 3U); ++each) {
      (each == id ? options.self : options.others.emplace_back()) = AnnouncedProxy{
          {consensus::NodeId{each}, {each, 4'002}}, std::to_string(each), 80, 81, 0, 4'000};
    }
    peers_[id].reset(new Peer{options});
  }
  void start_all(bool spreads = false) {
    for (std::uint32_t id = 1; id <= 3; ++id) start(id, spreads);
    rounds(10);
    for (std::uint32_t id = 1; id <= 3; ++id) published(id);
  }
  void isolate(std::uint32_t id) {
    peers_[id]->own.is_connected = false;
    for (std::uint32_t other = 1; other <= 3; ++other) cuts_.insert({{id, other}, {other, id}});
  }
  void rounds(std::uint32_t count) {
    for (std::uint32_t step = 0; step < 4 * count; ++step) {
      now_ += PeerBeacons::kInterval / 4;
      for (auto& [id, peer] : peers_) {
        if (step % 4 == 0) {
          peer->network.on_round(peer->probes, peer->directory.master() == &peer->directory.self());
          peer->own.has_lost_client_network = peer->network.is_lost();
        }
        if (!peer->directory.update(peer->own)) continue;
        for (const auto& event : peer->events.take(peer->own.is_connected)) {
          peer->published += std::string(event.channel) + " " + event.text + "\n";
        }
      }
      for (auto& [id, peer] : peers_) {
        peer->beacons.poll(now_, effects_);
        for (consensus::Outgoing& out : effects_.frames()) deliver(id, out);
        effects_.clear();
      }
    }
  }
  void deliver(std::uint32_t from, consensus::Outgoing& out) {
    const std::uint32_t to = out.to.address;
    if (!peers_.contains(to) || cuts_.contains({from, to})) return;
    const dataplane::FrameHeader header{.sender = from};
    peers_[to]->beacons.on_frame(
        {.from = {from, 4'002},
         .frame = {.header = &header, .message = {out.message(), out.message_bytes}},
         .type = out.type});
  }
  /// Returns the master that each running proxy names, or a dash.
  std::string named() const {
    std::string hosts;
    for (const auto& [id, peer] : peers_) {
      const ProxyDirectory::Entry* const master = peer->directory.master();
      hosts += master != nullptr ? master->proxy.host : "-";
    }
    return hosts;
  }
  std::string named_after(std::uint32_t count) {
    rounds(count);
    return named();
  }
  std::string published(std::uint32_t id) { return std::exchange(peers_[id]->published, {}); }

  std::map<std::uint32_t, std::unique_ptr<Peer>> peers_;
  std::set<std::pair<std::uint32_t, std::uint32_t>> cuts_;  // from, to
  consensus::Effects effects_;
  Nanos now_ = 0;
};

TEST_F(ProxyDirectoryTest, AllAnnounceOneSwitchAndKeepTheNewMaster) {
  start_all();
  EXPECT_EQ(named(), "111");
  peers_.erase(1);
  EXPECT_EQ(named_after(4), "11");
  EXPECT_EQ(named_after(3), "22");
  start(1);
  cuts_ = {{2, 1}, {3, 1}};
  EXPECT_EQ(named_after(3), "-22");
  cuts_.clear();
  EXPECT_EQ(named_after(20), "222");
  for (const std::uint32_t id : {2U, 3U}) {
    EXPECT_EQ(published(id),
              "+sdown master m 1 80\n"
              "+odown master m 1 80 #quorum 1/1\n"
              "+switch-master m 1 80 2 80\n"
              "+slave slave 1:80 1 80 @ m 2 80\n"
              "-sdown slave 1:80 1 80 @ m 2 80\n");
  }
}

TEST_F(ProxyDirectoryTest, AProxyThatWasCutOffDoesNotReplaceTheMaster) {
  start_all();
  isolate(2);
  EXPECT_EQ(named_after(20), "1-1");
  EXPECT_FALSE(peers_[2]->directory.fail_over());
  EXPECT_EQ(published(3), "+sdown slave 2:80 2 80 @ m 1 80\n");
  peers_[2]->own = kHealthy;  // It hears the acceptors before it hears the proxies.
  rounds(2);
  cuts_.clear();
  EXPECT_EQ(named_after(20), "111");
}

TEST_F(ProxyDirectoryTest, TheMasterStaysWhileAnotherProxyHearsIt) {
  start_all();
  cuts_ = {{1, 2}, {2, 1}};
  EXPECT_EQ(named_after(30), "111");
  EXPECT_EQ(published(2), "");
}

TEST_F(ProxyDirectoryTest, TheMasterStaysAfterAnOutageOfAll) {
  start_all();
  for (auto& [id, peer] : peers_) peer->own = {Health::kCutOff};
  EXPECT_EQ(named_after(10), "---");
  peers_[2]->own = peers_[3]->own = kHealthy;
  rounds(1);
  peers_[1]->own = kHealthy;
  EXPECT_EQ(named_after(10), "111");
}

TEST_F(ProxyDirectoryTest, TheLastProxyNamesItself) {
  start(3);
  EXPECT_EQ(named_after(7), "3");
}

TEST_F(ProxyDirectoryTest, TheLastProxyNamesItselfDuringAnElectionButNotRightAfterAPartition) {
  start(3);
  rounds(10);
  peers_[3]->own.is_connected = false;
  EXPECT_EQ(named_after(2), "3");
  peers_[3]->own = {Health::kCutOff};
  rounds(1);
  peers_[3]->own = kHealthy;
  EXPECT_EQ(named_after(2), "-");
  EXPECT_EQ(named_after(5), "3");
}

TEST_F(ProxyDirectoryTest, AMasterStepsDownOnceAfterALastingLossOfTheClientNetwork) {
  start_all();
  for (const std::uint32_t length : {12U, 12U, 16U, 30U, 30U}) {
    peers_[1]->probes = {.lost = 2};
    EXPECT_EQ(named_after(length), length == 12 ? "111" : "222");
    peers_[1]->probes = {.reached = 2};
    rounds(length);
  }
  EXPECT_EQ(peers_[1]->directory.epoch(), 1U);
}

TEST_F(ProxyDirectoryTest, AProxyWithoutTheClientNetworkIsNotTheSuccessor) {
  start_all();
  peers_[2]->probes = {.lost = 2};
  peers_[1]->probes = peers_[3]->probes = {.reached = 1, .lost = 1};
  EXPECT_EQ(named_after(30), "111");
  peers_.erase(1);
  peers_[2]->probes = peers_[3]->probes = {.lost = 1};
  EXPECT_EQ(named_after(30), "33");
  EXPECT_TRUE(peers_[2]->network.is_lost());
  EXPECT_FALSE(peers_[3]->network.is_lost());
}

TEST_F(ProxyDirectoryTest, TheMasterStaysWhenAFirewallBetweenAllServersComesAndGoes) {
  start_all();
  peers_[1]->probes = {.lost = 2};
  rounds(3);
  peers_[2]->probes = peers_[3]->probes = {.lost = 2};
  EXPECT_EQ(named_after(30), "111");
  peers_[2]->probes = peers_[3]->probes = {.reached = 1, .lost = 1};
  rounds(3);
  peers_[1]->probes = {.reached = 2};
  EXPECT_EQ(named_after(30), "111");
  EXPECT_EQ(published(2), "");
}

TEST_F(ProxyDirectoryTest, AFullProxyIsNamedOnlyIfAllAreFull) {
  start_all();
  peers_[2]->own.is_full = true;
  rounds(1);
  peers_[1]->own.is_full = true;
  EXPECT_EQ(named_after(1), "333");
  peers_[3]->own.is_full = true;
  EXPECT_EQ(named_after(10), "333");
  peers_.erase(3);
  EXPECT_EQ(named_after(7), "11");
}

TEST_F(ProxyDirectoryTest, ANewProxyIsLearnedAndCanBecomeTheMaster) {
  start_all();
  start(4);
  rounds(10);
  EXPECT_EQ(named(), "1111");
  EXPECT_EQ(published(2), "+slave slave 4:80 4 80 @ m 1 80\n-sdown slave 4:80 4 80 @ m 1 80\n");
  for (int i = 0; i < 3; ++i) ASSERT_TRUE(peers_[1]->directory.fail_over());
  rounds(1);
  EXPECT_EQ(named(), "4444");
  start(1);  // Its file still lacks the master.
  rounds(3);
  EXPECT_EQ(named(), "-444");
  rounds(10);
  EXPECT_EQ(named(), "4444");
}

TEST_F(ProxyDirectoryTest, AProxyIsForgottenOnceItIsSilentAndItsServerHasLeft) {
  start_all();
  peers_[2]->beacons.on_configuration({.acceptors = {{{}, {2, 4'000}}, {{}, {3, 4'000}}}});
  rounds(10);
  EXPECT_EQ(peers_[2]->directory.all().size(), 3U);
  peers_.erase(1);
  peers_.erase(3);
  rounds(10);
  EXPECT_EQ(named(), "2");
  EXPECT_TRUE(published(2).starts_with("+sdown master m 1 80\n"));
  ASSERT_EQ(peers_[2]->directory.all().size(), 2U);
  EXPECT_EQ(peers_[2]->directory.all()[1].get().proxy.host, "3");
}

TEST(PeerBeacons, ABeaconOfAnotherSizeOrWithAWrongFlagIsMalformed) {
  const auto is_malformed = [](const auto& beacon) {
    return PeerBeacons().is_malformed({.frame = {.message = std::as_bytes(std::span(&beacon, 1))},
                                       .type = consensus::MessageType::kBeacon});
  };
  EXPECT_FALSE(is_malformed(Beacon{.is_full = 1}));
  EXPECT_TRUE(is_malformed(Beacon{.is_full = 2}));
  EXPECT_TRUE(is_malformed(Introduction{}) && is_malformed(std::uint8_t{1}));
}

TEST(Introduction, ItsHostIsOneWordFollowedByZeros) {
  const auto is_valid = [](std::string_view host) {
    Introduction introduction{1, 2, 0, 0, {}};
    host.copy(introduction.host.data(), introduction.host.size());
    return introduction.is_valid();
  };
  EXPECT_TRUE(is_valid("db1") && is_valid(std::string(254, 'a')));
  EXPECT_FALSE(is_valid("") || is_valid("a b") || is_valid("a\r\n") || is_valid({"a\0b", 3}));
}

TEST_F(ProxyDirectoryTest, SpreadSentinelsPreferTheirOwnProxyAndAnnounceEveryFailure) {
  start_all(true);
  EXPECT_EQ(named(), "123");
  peers_[1]->own.is_full = true;
  EXPECT_EQ(named_after(1), "223");
  isolate(3);
  rounds(20);
  EXPECT_EQ(published(2),
            "+sdown slave 3:80 3 80 @ m 2 80\n"
            "+odown master m 3 80 #quorum 1/1\n"
            "+switch-master m 3 80 2 80\n"
            "+slave slave 3:80 3 80 @ m 2 80\n");
  EXPECT_EQ(published(3).find(kSwitchChannel), std::string::npos);
}

TEST_F(ProxyDirectoryTest, SwitchesEndUnderAnyFaultsAndAllAgreeAfterThem) {
  for (std::uint32_t seed = 1; seed <= 2'000; ++seed) {
    std::mt19937 random(seed);
    const auto any = [&random] { return static_cast<std::uint32_t>(1 + random() % 3); };
    start_all();
    for (int i = 0; i < 8; ++i) {
      Peer& peer = *peers_[any()];
      const auto fault = random() % 9;
      if (fault == 0) peer.own = {Health::kCutOff};
      if (fault == 1) peer.own.is_full = true;
      if (fault == 2) peer.directory.fail_over();
      if (fault == 3) start(any());
      if (fault == 4) peer.probes = {.lost = 2};
      if (fault >= 5) cuts_.insert({any(), any()});
      rounds(any() - 1);
    }
    rounds(20 + ClientNetwork::kRounds);
    const auto epochs = [this] {
      return peers_[1]->directory.epoch() + peers_[2]->directory.epoch() +
             peers_[3]->directory.epoch();
    };
    const std::uint64_t before = epochs();
    rounds(10);
    ASSERT_EQ(epochs(), before) << "seed " << seed;
    cuts_.clear();
    for (auto& [id, peer] : peers_) peer->own = kHealthy;
    const std::string hosts = named_after(3);
    ASSERT_TRUE(hosts == "111" || hosts == "222" || hosts == "333") << hosts << ", seed " << seed;
  }
}

}  // namespace
}  // namespace annulus::proxy
