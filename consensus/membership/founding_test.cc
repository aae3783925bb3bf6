#include "consensus/membership/founding.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <memory>
#include <random>
#include <vector>

namespace annulus::consensus {
namespace {

using Verdict = Founding::Verdict;
constexpr Nanos kQuietAt = FoundingOptions{}.quiet_period;

Configuration founders_of(std::uint32_t count) {
  Configuration members;
  for (std::uint32_t id = 1; id <= count; ++id) members.acceptors.push_back({NodeId{id}, {}});
  return members;
}

Founding empty_disk(std::uint32_t id, std::uint64_t token, std::uint32_t count = 3) {
  return {{.self = NodeId{id}, .token = token}, founders_of(count), 0};
}

/// A founder answers as its AcceptorNode would.
std::optional<FoundingAnswer> answer_of(const Founding& node) {
  if (node.verdict() != Verdict::kFounder) return node.answer(kQuietAt);
  return FoundingAnswer{.founders = node.founders(), .is_founded = 1};
}

void deliver(const std::optional<FoundingAnswer>& answer, Founding& to) {
  if (answer) to.on_answer(*answer, kQuietAt);
  to.tick(kQuietAt);
}

void exchange_answers(const std::vector<Founding*>& nodes) {
  for (int round = 0; round < 3; ++round) {
    for (const Founding* from : nodes) {
      for (Founding* to : nodes) deliver(answer_of(*from), *to);
    }
  }
}

class FoundingTest : public testing::Test {
 protected:
  Founding first_ = empty_disk(1, 11);
  Founding second_ = empty_disk(2, 22);
  Founding third_ = empty_disk(3, 33);
};

TEST_F(FoundingTest, AMajorityWaitsForTheLastFounder) {
  exchange_answers({&first_, &second_});
  EXPECT_EQ(first_.verdict(), Verdict::kWait);
  EXPECT_EQ(first_.awaited(kQuietAt), just(2));
  exchange_answers({&first_, &second_, &third_});
  EXPECT_EQ(first_.verdict(), Verdict::kFounder);
}

TEST_F(FoundingTest, AMajorityThatMayGoOnDoesSoAfterItsWait) {
  static constexpr Nanos kWait = 10 * kSecond;
  const auto restored = [](std::uint32_t id) {
    return Founding({.self = NodeId{id}, .token = id, .majority_waits = kWait}, founders_of(3), 0);
  };
  Founding first = restored(1);
  Founding second = restored(2);
  Founding third = restored(3);
  deliver(answer_of(third), first);  // The second never hears the third.
  const Nanos second_starts = 2 * kWait;
  for (Nanos now = kQuietAt; now < second_starts + kWait + kSecond; now += kSecond / 4) {
    ASSERT_TRUE(first.verdict() == Verdict::kWait || now >= second_starts + kWait);
    for (auto [from, to] : {std::pair(&first, &second), std::pair(&second, &first)}) {
      const auto answer = answer_of(*from);
      if (answer && now >= second_starts) to->on_answer(*answer, now);
      to->tick(now);
    }
  }
  EXPECT_EQ(first.verdict(), Verdict::kFounder);
  EXPECT_EQ(second.verdict(), Verdict::kFounder);
  deliver(answer_of(first), third);
  EXPECT_EQ(third.verdict(), Verdict::kJoin);
}

TEST_F(FoundingTest, OneFounderTellsALateDiskFromAWipedOne) {
  exchange_answers({&first_, &second_, &third_});
  Founding late = empty_disk(3, 33);
  Founding wiped = empty_disk(3, 34);
  deliver(answer_of(first_), late);
  deliver(answer_of(first_), wiped);
  EXPECT_EQ(late.verdict(), Verdict::kFounder);
  EXPECT_EQ(late.founders(), first_.founders());
  EXPECT_EQ(wiped.verdict(), Verdict::kJoin);
}

TEST_F(FoundingTest, FoundersMustAgreeOnSettingsAndMembers) {
  Founding other_settings({.self = NodeId{3}, .token = 33, .settings = 1}, founders_of(3), 0);
  Founding other_members = empty_disk(3, 33, 5);
  exchange_answers({&first_, &second_, &other_settings, &other_members});
  EXPECT_EQ(first_.verdict(), Verdict::kWait);
  EXPECT_EQ(first_.awaited(kQuietAt), just(2));
}

TEST_F(FoundingTest, DataPreventsAFoundingUntilItIsGone) {
  Founding alone = empty_disk(1, 11, 1);
  alone.tick(kQuietAt - 1);
  alone.on_data(kQuietAt);
  alone.tick(2 * kQuietAt - 1);
  EXPECT_EQ(alone.verdict(), Verdict::kWait);
  EXPECT_FALSE(alone.answer(2 * kQuietAt - 1).has_value());
  alone.tick(2 * kQuietAt);
  EXPECT_EQ(alone.verdict(), Verdict::kFounder);
}

TEST_F(FoundingTest, AnEmptyFounderMustSendItsOwnToken) {
  FoundingAnswer answer = answer_of(first_).value_or(FoundingAnswer{});
  dataplane::FrameHeader header{};
  header.type = static_cast<std::uint8_t>(MessageType::kHistoryAnswer);
  const dataplane::Frame frame{.header = &header, .message = std::as_bytes(std::span(&answer, 1))};
  EXPECT_TRUE(validate(frame, 0));
  answer.sender = 1;
  EXPECT_FALSE(validate(frame, 0));
  answer.sender = kAcceptorsMax;
  EXPECT_FALSE(validate(frame, 0));
}

/// Any answer that was ever sent may arrive at any time. The first disk is lost at a random step.
void run_random_order(std::uint32_t seed, std::uint32_t count) {
  std::mt19937 random(seed);
  std::vector<std::unique_ptr<Founding>> nodes(count);
  std::uint64_t first_token = 100;
  const auto start = [&](std::uint32_t i) {
    nodes[i] = std::make_unique<Founding>(empty_disk(i + 1, i == 0 ? first_token : i, count));
  };
  const auto is_founder = [](const auto& node) { return node->verdict() == Verdict::kFounder; };
  for (std::uint32_t i = 0; i < count; ++i) start(i);
  std::vector<std::optional<FoundingAnswer>> sent;
  const std::uint64_t steps = 20ULL * count * count;
  const std::uint64_t lost_at = random() % steps;
  bool may_have_voted = false;
  for (std::uint64_t step = 0; step < steps; ++step) {
    if (step == lost_at) {
      may_have_voted = is_founder(nodes[0]) && std::ranges::count_if(nodes, is_founder) > 1;
      ++first_token;
      start(0);
    }
    const auto to = static_cast<std::uint32_t>(random() % count);
    if (random() % 50 == 0 && nodes[to]->verdict() == Verdict::kWait) start(to);
    sent.push_back(answer_of(*nodes[random() % count]));
    deliver(random() % 2 == 0 ? sent.back() : sent[random() % sent.size()], *nodes[to]);
  }
  std::vector<Founding*> all(count);
  std::ranges::transform(nodes, all.begin(), [](const auto& node) { return node.get(); });
  exchange_answers(all);
  ASSERT_NE(nodes[0]->verdict(), Verdict::kWait);
  ASSERT_FALSE(may_have_voted && is_founder(nodes[0]));
  ASSERT_TRUE(std::all_of(nodes.begin() + 1, nodes.end(), is_founder));
}

TEST_F(FoundingTest, NoOrderOfAnswersLetsALostDiskVoteOrAnIntactOneWait) {
  for (std::uint32_t seed = 1; seed <= 2'000; ++seed) {
    ASSERT_NO_FATAL_FAILURE(run_random_order(seed, seed % 4 == 0 ? 5 : 3)) << "seed " << seed;
  }
}

}  // namespace
}  // namespace annulus::consensus
