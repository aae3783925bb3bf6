// The order log comes back as far as it got to the disk, and never with anything else.
#include "recovery/order_file.h"

#include <gtest/gtest.h>

#include <random>

#include "tests/support/memory_disk.h"

namespace annulus::recovery {
namespace {

using consensus::Instance;
using consensus::NodeId;
using statemachine::OrderRecord;
using support::MemoryDisk;
using support::Platter;
using Bytes = std::vector<std::byte>;

std::string order_told;

class OrderFileTest : public testing::Test {
 protected:
  static constexpr CheckpointIdentity kIdentity{77, NodeId{3}};

  /// As at a start: what it has since the checkpoint, by instance.
  std::vector<std::uint64_t> open(const CheckpointIdentity& identity = kIdentity) {
    file_.reset();
    order_told.clear();
    auto disk = std::make_unique<MemoryDisk>(platter_);
    disk_ = disk.get();
    auto opened = OrderFile::open(std::move(disk), identity, held_,
                                  [](const std::string& text) { order_told += text; });
    EXPECT_TRUE(opened);
    file_ = std::move(opened).value();
    std::vector<std::uint64_t> found;
    for (auto record = file_->next(); !record.empty(); record = file_->next()) {
      const std::uint64_t instance = reinterpret_cast<const OrderRecord*>(record.data())->instance;
      EXPECT_EQ(Bytes(record.begin(), record.end()), record_of(instance));
      found.push_back(instance);
    }
    return found;
  }
  /// Some say much.
  static Bytes record_of(std::uint64_t instance) {
    std::mt19937_64 random(instance);
    Bytes bytes(sizeof(OrderRecord) + random() % (random() % 40 == 0 ? 2'000 : 50) * 8);
    for (std::byte& each : bytes) each = static_cast<std::byte>(random());
    reinterpret_cast<OrderRecord*>(bytes.data())->instance = instance;
    return bytes;
  }
  void append(std::uint64_t count) {
    for (; count > 0; --count) file_->append(record_of(++last_));
  }
  /// Until nothing waits to be written.
  void flush() {
    for (int i = 0; i < 20; ++i) file_->poll(now_ += 30 * kMillisecond);
  }
  static std::vector<std::uint64_t> range(std::uint64_t first, std::uint64_t last) {
    std::vector<std::uint64_t> all;
    for (; first <= last; ++first) all.push_back(first);
    return all;
  }

  std::shared_ptr<Platter> platter_ = std::make_shared<Platter>(512);
  std::shared_ptr<std::atomic<std::uint64_t>> held_ =
      std::make_shared<std::atomic<std::uint64_t>>(0);
  std::unique_ptr<OrderFile> file_;
  MemoryDisk* disk_ = nullptr;
  std::uint64_t last_ = 0;
  Nanos now_ = kSecond;
};

TEST_F(OrderFileTest, GoesOnWhereItEndedFromStartToStart) {
  EXPECT_TRUE(open().empty());
  for (int start = 0; start < 4; ++start) {
    append(70);
    flush();
    EXPECT_EQ(open(), range(1, last_));
  }
}

TEST_F(OrderFileTest, WhatACheckpointHasIsPassedOver) {
  open();
  append(100);
  flush();
  held_->store(60);
  EXPECT_EQ(open(), range(61, 100));
}

/// Until the new one is whole the old one needs what came before it was begun.
TEST_F(OrderFileTest, BothAreasAreReadWhileTheNewCheckpointIsNotWhole) {
  open();
  append(100);
  file_->begin(Instance{last_}, false);
  append(50);
  flush();
  EXPECT_EQ(open(), range(1, 150));
  file_->begin(Instance{last_}, false);  // the second checkpoint was given up
  append(50);
  flush();
  EXPECT_EQ(open(), range(1, 200));
  held_->store(100);
  EXPECT_EQ(open(), range(101, 200));
}

TEST_F(OrderFileTest, ARoundOfCheckpointsUsesTheSameRoomAgain) {
  open();
  for (int i = 0; i < 30; ++i) {
    const std::uint64_t begun = last_;
    file_->begin(Instance{begun}, false);
    append(100);
    flush();
    held_->store(begun);
    append(50);
    flush();
  }
  EXPECT_EQ(open(), range(held_->load() + 1, last_));
}

TEST_F(OrderFileTest, NothingIsKeptBehindAGapBeforeTheNextCheckpoint) {
  open();
  append(10);
  file_->stop();
  append(10);
  flush();
  EXPECT_EQ(open(), range(1, 10));
  last_ = 10;
  append(5);
  file_->stop();
  last_ = 30;
  file_->begin(Instance{30}, false);
  append(5);
  flush();
  EXPECT_EQ(open(), range(1, 15)) << "the checkpoint is not whole";
  held_->store(30);
  EXPECT_EQ(open(), range(31, 35));
}

TEST_F(OrderFileTest, AFullAreaEndsWhatIsKept) {
  open();
  append(6'000);
  flush();
  const auto found = open();
  EXPECT_GT(found.size(), 1'000u);
  EXPECT_LT(found.size(), 6'000u);
  EXPECT_EQ(found, range(1, found.size()));
}

TEST_F(OrderFileTest, AnothersIsOfNoUse) {
  open();
  append(10);
  flush();
  EXPECT_TRUE(open({77, NodeId{4}}).empty());
}

TEST_F(OrderFileTest, AFailedWriteIsToldAndEndsIt) {
  open();
  append(10);
  disk_->hold = true;
  flush();
  disk_->complete(0, -28);
  EXPECT_EQ(file_->poll(now_), kNever);
  EXPECT_NE(order_told.find("Free space"), std::string::npos) << order_told;
  append(10);
  flush();
  EXPECT_TRUE(open().empty());
}

/// By seed: power goes at any time, damage hits anything.
class OrderFileCrashTest : public OrderFileTest, public testing::WithParamInterface<int> {};

TEST_P(OrderFileCrashTest, AllThatIsReadFollowsTheCheckpointWithoutAGap) {
  std::mt19937_64 random(static_cast<std::uint64_t>(GetParam()));
  std::uint64_t seen = 0;
  for (int start = 0; start < 30; ++start) {
    const auto found = open();
    ASSERT_EQ(found, range(held_->load() + 1, held_->load() + found.size()));
    seen += found.size();
    last_ = held_->load() + found.size();
    std::uint64_t begun = 0;
    for (int step = 0; step < 60; ++step) {
      disk_->hold = random() % 2 == 0;
      append(random() % 30);
      if (random() % 10 == 0 && begun == 0) file_->begin(Instance{begun = last_}, false);
      if (random() % 10 == 0 && begun != 0) held_->store(std::exchange(begun, 0));
      if (random() % 40 == 0) file_->stop();
      if (!disk_->writes().empty() && random() % 2 == 0) disk_->complete(0);
      file_->poll(now_ += static_cast<Nanos>(random() % 20) * kMillisecond);
    }
    disk_->lose_power(random);
    if (random() % 4 == 0) platter_->bytes[random() % platter_->bytes.size()] ^= std::byte{1};
  }
  EXPECT_GT(seen, 500u);
}

INSTANTIATE_TEST_SUITE_P(Seeds, OrderFileCrashTest, testing::Range(0, 12));

}  // namespace
}  // namespace annulus::recovery
