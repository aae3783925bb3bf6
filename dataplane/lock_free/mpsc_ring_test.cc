#include "dataplane/lock_free/mpsc_ring.h"

#include <gtest/gtest.h>

#include <array>
#include <thread>

namespace annulus::dataplane {
namespace {

TEST(MpscRing, RefusesAnItemOnlyWhileItIsFull) {
  MpscRing<int> ring(2);
  int item = 0;
  for (int round = 0; round < 3; ++round) {
    EXPECT_FALSE(ring.pop(item));
    EXPECT_TRUE(ring.push(1) && ring.push(2));
    EXPECT_FALSE(ring.push(3));
    EXPECT_TRUE(ring.pop(item) && item == 1);
    EXPECT_TRUE(ring.push(4));
    EXPECT_TRUE(ring.pop(item) && item == 2);
    EXPECT_TRUE(ring.pop(item) && item == 4);
  }
}

TEST(MpscRing, KeepsTheOrderOfEachProducer) {
  constexpr int kItems = 20'000;
  MpscRing<std::pair<std::size_t, int>> ring(64);
  std::array<int, 3> next{};
  std::vector<std::jthread> producers;
  producers.reserve(next.size());
  for (std::size_t producer = 0; producer < next.size(); ++producer) {
    producers.emplace_back([&ring, producer] {
      for (int i = 0; i < kItems; ++i) {
        while (!ring.push({producer, i})) std::this_thread::yield();
      }
    });
  }
  for (std::size_t left = next.size() * kItems; left != 0; --left) {
    std::pair<std::size_t, int> item;
    while (!ring.pop(item)) std::this_thread::yield();
    EXPECT_EQ(item.second, next[item.first]++);
  }
}

}  // namespace
}  // namespace annulus::dataplane
