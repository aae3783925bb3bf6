#include "services/kv/table/deadline_tree.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <random>
#include <set>
#include <thread>
#include <vector>

namespace annulus::statemachine::kv {
namespace {

/// Grows and shrinks a tree beside a sorted set. Few `times` make many deadlines equal.
void compare_tree_with_set(DeadlinePool& pool, std::uint64_t seed, std::uint64_t times) {
  std::mt19937_64 random(seed);
  DeadlineTree tree;
  std::multiset<Deadline> model;
  for (std::uint64_t step = 0; step < 60'000 || !model.empty(); ++step) {
    const std::uint64_t insert_percent = step >= 60'000 ? 0 : step % 30'000 < 20'000 ? 70 : 20;
    const Deadline drawn{1 + random() % times + (seed % 2) * step / 100, random() % 3};
    if (random() % 100 < insert_percent) {
      tree.insert(pool, drawn);
      model.insert(drawn);
    } else if (!model.empty()) {
      auto gone = model.lower_bound(drawn);
      if (gone == model.end() || random() % 3 == 0) gone = model.begin();
      const DeadlineNode::Id leaf = tree.prefetch_leaf(pool, *gone);
      if (step < 60'000 && random() % 8 == 0) tree.insert(pool, *model.insert({gone->time, 1}));
      tree.erase(pool, *gone, leaf);
      model.erase(gone);
    }
    ASSERT_EQ(tree.empty(), model.empty());
    if (model.empty()) continue;
    const std::span<const Deadline> front = tree.front(pool);
    ASSERT_TRUE(!front.empty() && front.size() <= model.size() &&
                std::equal(front.begin(), front.end(), model.begin()))
        << "seed " << seed << ", step " << step;
  }
}

class DeadlineTreeTest : public testing::Test {
 protected:
  KvSegmentStore segments_{1, 1U << 20U};
  DeadlinePool pool_{segments_};
  DeadlineTree tree_;
};

TEST_F(DeadlineTreeTest, AgreesWithASortedSet) {
  std::uint64_t seed = 0;
  for (const std::uint64_t times : {1, 1, 20, 20, 100'000, 100'000}) {
    compare_tree_with_set(pool_, ++seed, times);
  }
}

TEST_F(DeadlineTreeTest, SeveralThreadsShareAPool) {
  std::vector<std::jthread> threads;
  for (std::uint64_t seed = 1; seed <= 3; ++seed) {
    threads.emplace_back([this, seed] { compare_tree_with_set(pool_, seed, 1'000); });
  }
}

TEST_F(DeadlineTreeTest, ASteadyFlowTouchesNoNewMemory) {
  constexpr std::uint64_t kAlive = 10'000;
  std::uint32_t warm_nodes = 0;
  for (std::uint64_t time = 1; time <= 20 * kAlive; ++time) {
    tree_.insert(pool_, {time, 0});
    if (time <= kAlive) continue;
    const Deadline due{time - kAlive, 0};
    tree_.erase(pool_, due, tree_.prefetch_leaf(pool_, due));
    if (time == 5 * kAlive) warm_nodes = pool_.touched_nodes();
  }
  EXPECT_LE(pool_.touched_nodes(), warm_nodes + 1);
  EXPECT_LE(warm_nodes * sizeof(DeadlineNode), 32 * kAlive);
}

TEST_F(DeadlineTreeTest, AllNodesOfAClearedTreeAreUsedAgain) {
  std::uint32_t first_nodes = 0;
  for (int round = 0; round < 3; ++round) {
    for (std::uint64_t i = 0; i < 10'000; ++i) tree_.insert(pool_, {1 + i * 7'919 % 1'000, i});
    if (round == 0) first_nodes = pool_.touched_nodes();
    tree_.clear(pool_);
    ASSERT_TRUE(tree_.empty());
  }
  EXPECT_EQ(pool_.touched_nodes(), first_nodes);
}

}  // namespace
}  // namespace annulus::statemachine::kv
