// A client's listener and a replica's sender, with the messages between them carried by hand.
#include <gtest/gtest.h>

#include <algorithm>
#include <vector>

#include "consensus/learner/hint_sender.h"
#include "consensus/proposer/hint_listener.h"

namespace annulus::consensus {
namespace {

using Topics = std::vector<std::uint64_t>;

class HintsTest : public testing::Test {
 protected:
  static constexpr NodeId kReplica{11};
  static constexpr Endpoint kClient{0x0a000009, 4'000};

  static Configuration one_replica() {
    Configuration configuration;
    configuration.learners.push_back({.id = kReplica, .endpoint = {0x0a000001, 4'000}});
    return configuration;
  }

  /// Returns how many messages the listener has sent.
  std::uint32_t poll_listener(bool arrives = true) {
    listener_.poll(now_, effects_);
    const std::uint32_t count = effects_.size();
    for (Outgoing& out : effects_.frames()) {
      if (arrives) sender_.on_listen(kClient, *reinterpret_cast<Listen*>(out.message()), now_);
    }
    effects_.clear();
    return count;
  }
  Topics hints(bool arrive = true) {
    Topics all;
    EXPECT_TRUE(sender_.send(effects_));
    for (Outgoing& out : effects_.frames()) {
      if (!arrive) continue;
      const auto topics = listener_.on_hints(kReplica, *reinterpret_cast<Hints*>(out.message()));
      all.insert(all.end(), topics.begin(), topics.end());
    }
    effects_.clear();
    return all;
  }
  void listen_to(std::uint64_t topic) {
    listener_.listen(topic);
    poll_listener();
    hints();
  }
  std::uint32_t pass_interval() {
    now_ += kListenInterval;
    sender_.tick(now_);
    return poll_listener();
  }

  Nanos now_ = kSecond;
  Configuration configuration_ = one_replica();
  HintBoard board_{2};
  HintSender sender_{board_};
  HintListener listener_{configuration_, 77, false};
  Effects effects_;
};

TEST_F(HintsTest, NewTopicIsHintedBecauseItMayHaveBeenRaisedMeanwhile) {
  listener_.listen(5);
  EXPECT_EQ(poll_listener(), 1U);
  EXPECT_EQ(hints(), Topics{5});
  EXPECT_EQ(pass_interval(), 1U);
  EXPECT_EQ(hints(), Topics{});
}

TEST_F(HintsTest, TopicsOfAllWorkersAreFilteredAndCoalesced) {
  listen_to(5);
  listen_to(6);
  EXPECT_FALSE(board_.is_wanted(7));
  for (const std::uint64_t topic : {5, 7, 5}) board_.raise(0, topic);
  for (const std::uint64_t topic : {5, 6}) board_.raise(1, topic);
  EXPECT_EQ(hints(), (Topics{5, 6}));
}

TEST_F(HintsTest, ManyNewTopicsAreHintedOneByOne) {
  Topics wanted;
  for (std::uint64_t topic = 1; topic <= 200; ++topic) listener_.listen(wanted.emplace_back(topic));
  Topics got;
  while (poll_listener() != 0) std::ranges::copy(hints(), std::back_inserter(got));
  std::ranges::sort(got);
  EXPECT_EQ(got, wanted);
  for (const std::uint64_t topic : wanted) board_.raise(0, topic);
  EXPECT_EQ(hints(), wanted);
}

TEST_F(HintsTest, FullRingEndsWithEveryTopic) {
  listen_to(5);
  for (std::uint32_t i = 0; i < 2 * HintBoard::kRaisedMax; ++i) board_.raise(0, 5);
  EXPECT_EQ(hints(), (Topics{5, kEveryTopic}));
}

TEST_F(HintsTest, LostHintIsNoticedAtTheNextOne) {
  listen_to(5);
  board_.raise(0, 5);
  hints(false);
  board_.raise(0, 5);
  EXPECT_EQ(hints(), (Topics{5, kEveryTopic}));
}

TEST_F(HintsTest, RenewalRepairsALostRegistration) {
  listener_.listen(5);
  poll_listener(false);
  pass_interval();
  EXPECT_TRUE(board_.is_wanted(5));
  EXPECT_EQ(hints(), Topics{kEveryTopic});
}

TEST_F(HintsTest, ListenerFallsSilentAfterItsLastTopic) {
  listen_to(5);
  listener_.unlisten(5);
  listener_.listen(5);
  EXPECT_EQ(poll_listener(), 0U);
  listener_.unlisten(5);
  pass_interval();
  pass_interval();
  EXPECT_FALSE(board_.has_listeners());
  EXPECT_EQ(pass_interval(), 0U);
  EXPECT_EQ(listener_.poll(now_, effects_), kNever);
}

TEST_F(HintsTest, SilentListenerIsForgotten) {
  listen_to(5);
  sender_.tick(now_ + kListenLease - 1);
  EXPECT_TRUE(board_.has_listeners());
  EXPECT_EQ(sender_.tick(now_ + kListenLease), kNever);
  EXPECT_FALSE(board_.has_listeners());
}

TEST_F(HintsTest, ListenersAreBounded) {
  Listen listen{};
  for (std::uint64_t epoch = 0; epoch <= HintSender::kListenersMax; ++epoch) {
    listen.epoch = epoch;
    sender_.on_listen(kClient, listen, now_);
  }
  EXPECT_EQ(sender_.counters()[HintCounter::kListenersRefused].get(), 1U);
}

}  // namespace
}  // namespace annulus::consensus
