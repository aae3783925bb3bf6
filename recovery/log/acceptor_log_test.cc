#include "recovery/log/acceptor_log.h"

#include "tests/support/log_fixture.h"

namespace annulus::recovery {
namespace {

using support::LogTest;

using LogFormatsTest = support::InBothFormats<LogTest>;
INSTANTIATE_TEST_SUITE_P(Extents, LogFormatsTest, testing::Bool());

TEST_P(LogFormatsTest, EpochIsDurableAndRisesWithEveryStart) {
  format(64);
  for (std::uint64_t epoch = 1; epoch <= 3; ++epoch) {
    ASSERT_EQ(open(), "");
    EXPECT_EQ(log_->epoch(), epoch);
  }
}

TEST_P(LogFormatsTest, OnlyAQuickDiskIsWrittenThroughWithTwoSmallWritesAtATime) {
  format(256);
  ASSERT_EQ(open(), "");
  disk_->hold = true;
  for (std::uint64_t instance = 1; instance <= 4; ++instance) {
    accept(instance, 50, 1, 100);
    poll();
  }
  ASSERT_EQ(disk_->writes().size(), 2U);
  disk_->hold = false;
  disk_->complete(0);
  disk_->complete(0);
  poll(100 * kMillisecond);
  EXPECT_EQ(poll().durable, 4U);
  EXPECT_EQ(disk_->written_through, 2U);
}

TEST_P(LogFormatsTest, WhatWasKeptIsReadBackInTheNextEpoch) {
  format(256);
  ASSERT_EQ(open(), "");
  promise(50);
  accept(1, 50, 1, 100);
  accept(2, 50, 1, 30'000);  // over many blocks
  accept(3, 50, 2, 0);       // a no-op
  accept(4, 51, 3, 4'000);
  rest();
  EXPECT_EQ(poll().durable, 5u);
  ASSERT_EQ(open(), "");
  EXPECT_EQ(log_->findings(), "");
  const auto& recovered = log_->recovered();
  EXPECT_EQ(recovered.promised, consensus::Ballot{50});
  EXPECT_EQ(recovered.chosen_below, Instance{3});
  EXPECT_TRUE(recovered.missing.empty());
  EXPECT_TRUE(recovered.unknown.empty());
  ASSERT_EQ(recovered.accepted.size(), 4u);
  EXPECT_EQ(recovered.accepted[0].instance, Instance{1});
  EXPECT_EQ(recovered.accepted[3].bytes, content(4, 51, 4'000));
  for (std::uint64_t i = 1; i <= 4; ++i) EXPECT_EQ(read(i), i < 4 ? 50u : 51u);
  EXPECT_EQ(read(5), 0u);
}

TEST_P(LogFormatsTest, LogInAnotherFileIsACopyUntilItIsAdopted) {
  const auto file = std::make_shared<std::atomic<std::uint64_t>>();
  const auto is_copy_in = [&](std::uint64_t identity) {
    log_.reset();
    *file = identity;
    log_ = AcceptorLog::open(std::make_unique<support::MemoryDisk>(platter_), kIdentity,
                             {.file_identity = file})
               .value();
    return log_->recovered().is_copy;
  };
  format(256);
  EXPECT_FALSE(is_copy_in(11));
  EXPECT_FALSE(is_copy_in(11));
  EXPECT_TRUE(is_copy_in(12));
  rest();
  EXPECT_TRUE(is_copy_in(12));
  log_->adopt_copy();
  rest();
  EXPECT_FALSE(is_copy_in(12));
  *file = 13;  // The file was deleted while in use, and has been written again.
  rest();
  EXPECT_FALSE(is_copy_in(13));
}

TEST_P(LogFormatsTest, LogOnOtherStorageIsACopyUnlessThatIsUnknown) {
  const auto file = std::make_shared<std::atomic<std::uint64_t>>(11);
  const auto is_copy_on = [&](StorageIdentity storage) {
    log_.reset();
    log_ = AcceptorLog::open(std::make_unique<support::MemoryDisk>(platter_), kIdentity,
                             {.file_identity = file, .storage = storage})
               .value();
    return log_->recovered().is_copy;
  };
  format(256);
  EXPECT_FALSE(is_copy_on({})) << "release 0.8 leaves such a log";
  EXPECT_FALSE(is_copy_on({.volume = 1, .device = 5}));
  EXPECT_FALSE(is_copy_on({.device = 5}));
  EXPECT_TRUE(is_copy_on({.volume = 2, .device = 5}));
  EXPECT_TRUE(is_copy_on({}));
  EXPECT_TRUE(is_copy_on({.volume = 2, .device = 5}));
  log_->adopt_copy();
  rest();
  EXPECT_FALSE(is_copy_on({.volume = 2, .device = 5}));
  EXPECT_TRUE(is_copy_on({.volume = 2, .device = 6}));
}

TEST_P(LogFormatsTest, OrderMarkIsAsDurableAsTheAcceptsAndPromisesAfterIt) {
  format(256);
  ASSERT_EQ(open(), "");
  const consensus::OrderMark first{Instance{2}, consensus::OrderHash{0x1'00000005}};
  log_->note(first);
  accept(2, 50, 2, 30'000);
  while (poll().durable != 1) {
  }
  ASSERT_EQ(open(), "");  // before a superblock has covered the accept
  EXPECT_EQ(log_->recovered().mark, first);
  EXPECT_EQ(read(2), 50u);

  const consensus::OrderMark second{Instance{3}, consensus::OrderHash{0x1'00000004}};
  log_->note(second);
  promise(60);
  rest();
  ASSERT_EQ(open(), "");
  EXPECT_EQ(log_->recovered().mark, second);
}

TEST_P(LogFormatsTest, NoSuperblockComesBetweenConsecutiveWritesToASlowDisk) {
  format(256);
  ASSERT_EQ(open(), "");
  for (std::uint64_t i = 1; i <= 3; ++i) {
    accept(i, 50, i, 100);
    log_->submit(now_);
    ASSERT_EQ(poll(100 * kMillisecond).durable, i);
    poll(10 * kMillisecond);
  }
  EXPECT_EQ(log_->counters()[LogCounter::kSuperblocks].get(), 0U);
  poll(100 * kMillisecond);
  EXPECT_EQ(log_->counters()[LogCounter::kSuperblocks].get(), 1U);
}

TEST_P(LogFormatsTest, NoSuperblockComesBetweenTheWritesOfAClientInAnotherZone) {
  format(256);
  ASSERT_EQ(open(), "");
  for (std::uint64_t i = 1; i <= 3; ++i) {
    accept(i, 50, i, 100);
    log_->submit(now_);
    ASSERT_EQ(poll(100 * kMicrosecond).durable, i);
    poll(5 * kMillisecond);
  }
  EXPECT_EQ(log_->counters()[LogCounter::kSuperblocks].get(), 0U);
}

TEST_P(LogFormatsTest, OfTheChosenOnesTheLastComeBack) {
  format(2'048);
  ASSERT_EQ(open(), "");
  constexpr std::uint64_t kLast = consensus::kUndecidedMax + 100;
  for (std::uint64_t i = 1; i <= kLast; ++i) accept(i, 50, i - 1, 100);
  rest();
  ASSERT_EQ(open(), "");
  EXPECT_EQ(log_->recovered().accepted.front().instance,
            Instance{kLast - 1 - consensus::kUndecidedMax});
  EXPECT_EQ(log_->recovered().accepted.back().instance, Instance{kLast});
}

TEST_P(LogFormatsTest, LastAcceptOfAnInstanceCounts) {
  format(256);
  ASSERT_EQ(open(), "");
  accept(7, 50, 1, 100);
  accept(7, 60, 1, 200);
  rest();
  EXPECT_EQ(read(7), 60u);
  ASSERT_EQ(open(), "");
  EXPECT_EQ(read(7), 60u);
  ASSERT_EQ(log_->recovered().accepted.size(), 1u);
}

TEST_P(LogFormatsTest, NoAcceptVouchesForWhatWasSkipped) {
  for (int turns = 0; turns < 8; ++turns) {  // until the power fails
    format(256);
    ASSERT_EQ(open(), "");
    accept(1, 50, 1, 100);  // another value was chosen
    rest();
    log_->skip(Instance{3});
    accept(3, 60, 3, 100);
    bool durable = false;
    for (int i = 0; i < turns; ++i) durable = poll().durable == 2;
    EXPECT_TRUE(durable || turns < 7);
    ASSERT_EQ(open(), "");
    EXPECT_EQ(log_->recovered().chosen_below, log_->recovered().trimmed_below) << turns;
    EXPECT_TRUE(!durable || read(3) == 60u);
  }
}

TEST_P(LogFormatsTest, NothingIsDurableBeforeItsWriteIsDone) {
  format(256);
  ASSERT_EQ(open(), "");
  disk_->hold = true;
  accept(1, 50, 1, 100);
  log_->submit(now_);
  accept(2, 50, 1, 100);
  log_->submit(now_);
  EXPECT_EQ(poll().durable, 0u);
  ASSERT_EQ(disk_->writes().size(), 2u);
  disk_->complete(1);  // the later one first
  EXPECT_EQ(poll().durable, 0u);
  disk_->complete(0);
  EXPECT_EQ(poll().durable, 2u);
}

TEST_P(LogFormatsTest, PromiseIsDurableOnlyInBothCopiesAndHoldsBackWhatFollows) {
  format(256);
  ASSERT_EQ(open(), "");
  accept(1, 50, 1, 100);
  poll();
  poll();
  disk_->hold = true;
  promise(60);
  accept(2, 60, 1, 100);
  log_->submit(now_);
  ASSERT_EQ(disk_->writes().size(), 2u);
  disk_->complete(0);
  EXPECT_EQ(poll().durable, 1u);
  disk_->complete(0);  // one of these two is the first copy of the superblock
  EXPECT_EQ(poll().durable, 1u);
  ASSERT_EQ(disk_->writes().size(), 1u);
  promise(70);
  disk_->complete(0);
  EXPECT_EQ(poll().durable, 3u);  // and the next promise is being written
  EXPECT_EQ(disk_->writes().size(), 1u);
}

TEST_F(LogTest, AcceptsThatWaitAreWrittenAsOneGroup) {
  format(1'024);
  ASSERT_EQ(open(2), "");
  disk_->hold = true;
  for (std::uint64_t i = 1; i <= 100; ++i) {
    accept(i, 50, 1, 100);
    log_->submit(now_);
  }
  ASSERT_EQ(disk_->writes().size(), 2u);  // one accept each; 98 wait
  disk_->complete(0);
  poll();
  ASSERT_EQ(disk_->writes().size(), 2u);
  EXPECT_EQ(disk_->writes()[1].data.size(), 5u * kBlockBytes);
  EXPECT_EQ(log_->counters()[LogCounter::kGroups].get(), 3u);
}

TEST_P(LogFormatsTest, FailedWriteStopsTheLogForGood) {
  for (const std::int64_t result : {std::int64_t{-EIO}, std::int64_t{512}}) {
    format(256);
    ASSERT_EQ(open(), "");
    disk_->hold = true;
    accept(1, 50, 1, 100);
    log_->submit(now_);
    disk_->complete(0, result);
    EXPECT_TRUE(poll().failed);
    EXPECT_TRUE(poll().failed);
    EXPECT_NE(log_->failure().find("stopped"), std::string::npos);
    promise(60);
    log_->submit(now_);
    EXPECT_TRUE(disk_->writes().empty());
  }
}

TEST_P(LogFormatsTest, SpaceRunsOutBeforeTheLogDoes) {
  format(40);
  ASSERT_EQ(open(), "");
  std::uint64_t i = 0;
  while (poll().space >= consensus::log_cost(5'000)) accept(++i, 50, 1, 5'000);
  EXPECT_GT(i, 10u);
  rest();
  promise(60);  // still kept
  rest();
  ASSERT_EQ(open(), "");
  EXPECT_EQ(log_->recovered().accepted.size(), i);
  EXPECT_EQ(log_->recovered().promised, consensus::Ballot{60});
  // A longer file has room again.
  platter_->bytes.resize(platter_->bytes.size() + 40 * kBlockBytes);
  ASSERT_EQ(open(), "");
  EXPECT_GT(poll().space, 40u * kBlockBytes);
  accept(++i, 60, 1, 5'000);
  rest();
  ASSERT_EQ(open(), "");
  EXPECT_EQ(log_->recovered().accepted.size(), i);
}

TEST_P(LogFormatsTest, LogWaitsForTheSuperblockToCover) {
  format(12'288);
  ASSERT_EQ(open(), "");
  for (std::uint64_t i = 1; i <= 700; ++i) {
    accept(i, 50, i, 60'000);
    poll();
  }
  rest();
  EXPECT_GT(log_->counters()[LogCounter::kBlocks].get(), kUncoveredMax);
  ASSERT_EQ(open(), "");
  EXPECT_EQ(log_->findings(), "");
  EXPECT_EQ(log_->recovered().chosen_below, Instance{700});
  EXPECT_EQ(read(1), 50u);
  EXPECT_EQ(read(700), 50u);
}

TEST_P(LogFormatsTest, ReadsOfNeighboursCostOneTransfer) {
  format(256);
  ASSERT_EQ(open(), "");
  for (std::uint64_t i = 1; i <= 200; ++i) accept(i, 50, i, 100);
  rest();
  for (std::uint64_t i = 1; i <= 200; ++i) EXPECT_EQ(read(i), 50u);
  EXPECT_EQ(log_->counters()[LogCounter::kDiskReads].get(), 1u);
}

TEST_P(LogFormatsTest, ReadsOfMoreStretchesThanFitAllEnd) {
  format(2'048);
  ASSERT_EQ(open(), "");
  constexpr std::uint64_t kInstances = 100;
  for (std::uint64_t i = 1; i <= kInstances; ++i) {
    accept(i, 50, i, 60'000);
    poll();
  }
  rest();
  // As two replicas ask that start again: everything at once, from both ends.
  for (std::uint64_t i = 1; i <= kInstances; ++i) log_->read({Instance{i}, 1, {1, 1}});
  for (std::uint64_t i = kInstances; i > 0; --i) log_->read({Instance{i}, 1, {2, 1}});
  std::uint64_t ended = 0;
  for (int turn = 0; turn < 200; ++turn) {
    poll();
    consensus::LogValue value;
    while (log_->next_read(value)) ended += value.ballot == consensus::Ballot{50};
  }
  EXPECT_EQ(ended, 2 * kInstances);
  // Nothing was fetched, given up unread, and fetched again.
  EXPECT_LE(log_->counters()[LogCounter::kDiskReads].get(), 2 * kInstances / 4 + 2);
}

TEST_P(LogFormatsTest, WhatIsGivenUpMakesRoom) {
  format(256);
  ASSERT_EQ(open(), "");
  const std::uint64_t space = poll().space;
  for (std::uint64_t i = 1; i <= 2'000; ++i) {
    accept(i, 50, i, 3'000);
    log_->trim(Instance{i});
    poll(kMillisecond);
  }
  rest();
  EXPECT_GT(poll().space, space * 3 / 4);
  EXPECT_LT(poll().full, 25u);
  EXPECT_EQ(read(1'999), 0u);
  EXPECT_EQ(read(2'000), 50u);
  ASSERT_EQ(open(), "");
  EXPECT_EQ(log_->recovered().trimmed_below, Instance{2'000});
  EXPECT_TRUE(log_->recovered().missing.empty());
  EXPECT_EQ(read(2'000), 50u);
}

/// Once it has gone round, what lies at the start of the file follows what lies at its end.
TEST_P(LogFormatsTest, GrowsWhereverItIsInItsFile) {
  for (const std::uint64_t last : {300u, 520u, 555u, 640u}) {
    format(256);
    ASSERT_EQ(open(), "");
    for (std::uint64_t i = 1; i <= last; ++i) {
      accept(i, 50, i, 3'000);
      if (i > 100) log_->trim(Instance{i - 100});
      poll(kMillisecond);
    }
    rest();
    log_.reset();
    platter_->bytes.resize((kLogBlocksAt + 600) * kBlockBytes);
    for (int start = 0; start < 2; ++start) {
      ASSERT_EQ(open(), "");
      EXPECT_EQ(log_->findings(), "");
      EXPECT_GT(poll().space, 400 * kBlockBytes);
      for (std::uint64_t i = last - 100; i <= last; ++i) ASSERT_EQ(read(i), 50u) << i;
    }
  }
}

}  // namespace
}  // namespace annulus::recovery
