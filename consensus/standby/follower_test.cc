// Whom a standby asks for values, whom it feeds in turn, and which answers it takes for its lag.
#include "consensus/standby/follower.h"

#include <gtest/gtest.h>

#include "dataplane/local/local_transport.h"
#include "tests/support/frames.h"

namespace annulus::support {
namespace {

/// Nodes 0 to 2 are the acceptors, and 3 to 5 are other standbys.
class FollowerTest : public testing::Test {
 protected:
  static constexpr std::uint32_t kSelf = 6;
  using Nodes = std::vector<std::uint32_t>;

  FollowerTest() { turn(); }

  static NodeId id_of(std::uint32_t node) { return NodeId{node + 1}; }
  static std::vector<Endpoint> endpoints() {
    std::vector<Endpoint> all;
    for (std::uint32_t node = 0; node <= kSelf; ++node) all.push_back(endpoint_of(id_of(node)));
    return all;
  }
  static Configuration members(const StandbyOptions& options) {
    Configuration made = configuration(3);
    made.versions = Versions::at_level(kNewestLevel);
    return members_seen_by(options, made);
  }

  /// The standby asks its sources once in each turn.
  void turn() {
    fabric_.clear();
    now_ += 10 * kMillisecond;
    follower_.tick(/*has_state=*/true, now_, effects_);
  }
  template <typename M>
  void receive(std::uint32_t node, MessageType type, const M& m, const Slice& payload = {}) {
    follower_.on_frame(frames_.frame(id_of(node), type, m, payload), now_, effects_);
  }
  /// An acceptor answers the question of the last turn.
  void answer(std::uint32_t node, const Decided& held = {ballot(1)}) {
    receive(node, MessageType::kFollowAnswer,
            FollowAnswer{static_cast<std::uint64_t>(now_), to_wire(held)});
  }
  /// Another standby asks for all values, or for none if `stream` is 0.
  void follow(std::uint32_t node, std::uint64_t stream) {
    receive(node, MessageType::kFollow, Follow{.from = 1U, .below = 100U, .stream = stream});
  }

  /// Returns the nodes that have got such a frame in the last turn.
  Nodes receivers(bool (*is_wanted)(const Received&)) {
    Nodes found;
    for (std::uint32_t node = 0; node < kSelf; ++node) {
      Port peer(fabric_.transport(node), {kCluster, 0, id_of(node), 1}, members_, kValueBytesMax);
      const std::span<Received> burst = peer.receive(now_);
      if (std::ranges::any_of(burst, is_wanted)) found.push_back(node);
      Port::release(burst);
    }
    return found;
  }
  Nodes asked_for_values() {
    return receivers([](const Received& in) {
      return in.type == MessageType::kFollow && message<Follow>(in.frame).stream != 0;
    });
  }
  Nodes fed() {
    return receivers([](const Received& in) { return in.type == MessageType::kStandbyValue; });
  }
  std::uint64_t lag_ms() { return follower_.counters()[StandbyCounter::kLagMs].get(); }

  const StandbyOptions options_{.id = id_of(kSelf)};
  const Configuration members_ = members(options_);
  Frames frames_;
  dataplane::BufferPool pool_{16, 1'024};
  dataplane::LocalSwitch fabric_{endpoints(), {}};
  Port port_{fabric_.transport(kSelf), {kCluster, 0, id_of(kSelf), 1}, members_, kValueBytesMax};
  Learner learner_{members_, kStandbyPlace, {.is_standby = true}, pool_};
  Follower follower_{options_, port_, learner_, pool_};
  Effects effects_;
  Nanos now_ = kSecond;
};

TEST_F(FollowerTest, OnlyAMajorityOfTheAcceptorsVouchesForTheLag) {
  for (const std::uint32_t node : {0, 1, 2}) answer(node);
  for (int i = 0; i < 200; ++i) {
    turn();
    answer(0);
  }
  EXPECT_EQ(lag_ms(), 2'000U);
  EXPECT_TRUE(learner_.is_cut_off());

  answer(2);
  turn();
  turn();
  EXPECT_EQ(lag_ms(), 20U);
  EXPECT_FALSE(learner_.is_cut_off());
}

TEST_F(FollowerTest, ANodeFeedsAtMostTwoStandbysAtOnce) {
  const Content content = frames_.content(1);
  const Fragment whole = cut(content.value.bytes, Frames::kFragment, 0);
  receive(0, MessageType::kStandbyValue, StandbyValue{1U, to_wire(content.value), to_wire(whole)},
          content.bytes);
  turn();
  for (const std::uint32_t node : {3, 4, 5}) follow(node, 1);
  turn();
  EXPECT_EQ(fed(), (Nodes{3, 4}));

  follow(3, 0);
  follow(5, 1);
  turn();
  EXPECT_EQ(fed(), Nodes{5});
}

/// The parameter is the coordinator, so the tests do not depend on whose turn comes first.
class FollowerSourceTest : public FollowerTest, public testing::WithParamInterface<std::uint32_t> {
 protected:
  const std::uint32_t coordinator_ = GetParam();
  const std::uint32_t other_ = (coordinator_ + 1) % 3;
};
INSTANTIATE_TEST_SUITE_P(EachCoordinator, FollowerSourceTest, testing::Values(0U, 1U, 2U));

TEST_P(FollowerSourceTest, TheCoordinatorIsSparedIfAnotherAcceptorHasTheNextValue) {
  answer(coordinator_, {ballot(1, coordinator_), at(1), at(9)});
  answer(other_, {ballot(1, coordinator_), at(1), at(9)});
  turn();
  EXPECT_EQ(asked_for_values(), Nodes{other_});
}

TEST_P(FollowerSourceTest, TheCoordinatorIsAskedIfNoOtherAcceptorHasTheNextValue) {
  answer(coordinator_, {ballot(1, coordinator_), at(1), at(9)});
  answer(other_, {ballot(1, coordinator_), at(2), at(9)});
  turn();
  EXPECT_EQ(asked_for_values(), Nodes{coordinator_});
}

}  // namespace
}  // namespace annulus::support
