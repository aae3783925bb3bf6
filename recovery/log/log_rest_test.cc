// A start that reads the end of a log, and the rest while the acceptor runs, finds what reading all
// of it would have found.
#include "recovery/log/log_rest.h"

#include <set>

#include "tests/support/log_fixture.h"

namespace annulus::recovery {
namespace {

using consensus::LogValue;
using support::LogTest;
using support::MemoryDisk;

class LogRestTest : public LogTest {
 protected:
  static constexpr std::uint32_t kUndecided = 64;

  std::string open_end() {
    log_.reset();
    auto disk = std::make_unique<MemoryDisk>(platter_);
    disk_ = disk.get();
    auto opened = AcceptorLog::open(std::move(disk), kIdentity,
                                    {.undecided_max = kUndecided,
                                     .writes_extents = writes_extents_,
                                     .tell = [](const std::string& text) { told_ += text; }});
    if (!opened) return opened.error().message;
    log_ = std::move(opened).value();
    number_ = 0;
    told_.clear();
    return "";
  }
  /// Writes instances up to `last`, so many that the log says how few may be undecided.
  void fill(std::uint64_t last, std::uint64_t blocks = 8'192) {
    format(blocks);
    ASSERT_EQ(open_end(), "");
    for (std::uint64_t i = 1; i <= last; ++i) {
      accept(i, 50, i > 2 ? i - 2 : 1, 3'000);
      if (i % 16 == 0) poll();
    }
    rest();
  }
  std::unique_ptr<LogScan> scan(ScanExtent extent) {
    MemoryDisk disk(platter_);
    auto scanned = scan_log(disk, kIdentity, extent);
    EXPECT_TRUE(scanned.ok());
    return std::move(scanned).value();
  }
  /// What each instance below `end` is answered with, asked for at once: its ballot, or 0.
  std::map<std::uint64_t, std::uint64_t> read_all(std::uint64_t end) {
    std::map<std::uint64_t, std::uint64_t> found;
    LogValue value;
    for (std::uint64_t next = 1; next < end || poll(kSecond).busy;) {
      while (next < end && log_->read({Instance{next}, 1, {1, 1}})) ++next;
      poll();
      while (log_->next_read(value)) {
        const std::uint64_t instance = raw(value.wanted.instance);
        found[instance] = raw(value.ballot);
        if (value.ballot == consensus::kNoBallot) continue;
        EXPECT_EQ(value.value, value_of(content(instance, raw(value.ballot), value.value.bytes)));
      }
    }
    return found;
  }
  /// The same by an index of the whole log.
  std::map<std::uint64_t, std::uint64_t> read_all(const LogScan& whole, std::uint64_t end) {
    std::map<std::uint64_t, std::uint64_t> found;
    for (std::uint64_t i = raw(whole.recovered.trimmed_below); i < end; ++i) {
      const RecordPlace place = whole.index.at(Instance{i});
      LogRecord record{};
      if (place.blocks != 0) {
        EXPECT_TRUE(read_record({log_block(place.block), place.blocks * std::size_t{kBlockBytes}},
                                place.offset, record, {}));
      }
      found[i] = record.ballot;
    }
    return found;
  }

  static inline std::string told_;
};

using LogRestFormatsTest = support::InBothFormats<LogRestTest>;
INSTANTIATE_TEST_SUITE_P(Extents, LogRestFormatsTest, testing::Bool());

TEST_P(LogRestFormatsTest, StartReadsLittleAndEveryValueIsThere) {
  fill(3'000);
  const auto end = scan(ScanExtent::kEnd);
  EXPECT_LT(end->tail - end->read_from, end->tail / 8);
  EXPECT_EQ(end->recovered.accepted.front().instance, Instance{2'998 - kUndecided});
  ASSERT_EQ(open_end(), "");
  const auto found = read_all(3'001);
  ASSERT_EQ(found.size(), 3'000u);
  for (const auto& [instance, ballot] : found) EXPECT_EQ(ballot, 50u) << instance;
  EXPECT_EQ(told_, "");
}

TEST_P(LogRestFormatsTest, ALongOneIsNotReadOnWhileAPromiseIsWritten) {
  fill(7'000);
  ASSERT_EQ(open_end(), "");
  disk_->hold = true;
  promise(60);
  for (int i = 0; i < 100; ++i) poll();
  EXPECT_EQ(log_->counters()[LogCounter::kBlocksReadLater].get(), 0u);
  disk_->hold = false;
  disk_->complete(0);
  EXPECT_EQ(read_all(7'001).size(), 7'000u);
}

TEST_P(LogRestFormatsTest, ALongOneIsReadAheadOnlyForWhoReadsInOrder) {
  fill(7'000);
  const auto disk_reads = [&] { return log_->counters()[LogCounter::kDiskReads].get(); };
  for (const std::uint64_t i : {100, 150, 200}) EXPECT_EQ(read(i), 50u);
  EXPECT_EQ(disk_reads(), 3u);
  for (std::uint64_t i = 201; i < 400; ++i) EXPECT_EQ(read(i), 50u);
  EXPECT_EQ(disk_reads(), 4u);
}

TEST_P(LogRestFormatsTest, TheEndOfALongOneIsServedBeforeItsBeginningIsRead) {
  fill(12'000, 24'000);
  ASSERT_EQ(open_end(), "");
  const auto blocks_read = [&] { return log_->counters()[LogCounter::kBlocksReadLater].get(); };
  for (int i = 0; i < 100; ++i) poll();
  EXPECT_EQ(blocks_read(), 0U);
  ASSERT_TRUE(log_->read({Instance{10'500}, 1, {1, 1}}));
  LogValue value;
  for (int i = 0; i < 100 && !log_->next_read(value); ++i) poll();
  EXPECT_EQ(value.value, value_of(content(10'500, 50, 3'000)));
  EXPECT_LT(blocks_read(), scan(ScanExtent::kEnd)->tail / 2);
  for (int i = 0; i < 2'000; ++i) poll(kMillisecond);
  EXPECT_FALSE(poll().busy);
  EXPECT_EQ(read(1), 50U);
}

/// Passes from both ends meet, over values that were replaced and blocks that have rotted.
TEST_P(LogRestFormatsTest, PassesFromTheEndFindWhatReadingTheWholeLogFinds) {
  for (std::uint64_t seed = 1; seed <= 4; ++seed) {
    SCOPED_TRACE("seed " + std::to_string(seed));
    std::mt19937_64 random(seed);
    fill(1'100, 12'000);
    std::uint64_t ballot = 50;
    for (std::uint64_t i = 1'101; i <= 7'000; ++i) {
      accept(i, ballot, i - 40, 3'000);
      if (random() % 8 == 0) accept(i - random() % 40, ++ballot, i - 40, random() % 3'000);
      if (i % 16 == 0) poll();
    }
    rest();
    for (std::uint64_t hits = 4 * seed; hits != 0; --hits) {
      const std::uint64_t at = 1'000 + random() % 4'000;
      for (std::uint64_t i = random() % 30; i-- != 0;) corrupt(at + i);
    }
    const auto whole = scan(ScanExtent::kWhole);
    ASSERT_EQ(open_end(), "");
    EXPECT_EQ(read_all(7'001), read_all(*whole, 7'001));
    std::uint64_t damaged = 0;
    for (const DamagedBlocks& each : whole->damage) damaged += each.below - each.from;
    EXPECT_EQ(log_->counters()[LogCounter::kDamagedBlocks].get(), damaged);
  }
}

/// It had more undecided at once, and more blocks past what the superblock covers.
TEST_P(LogRestFormatsTest, OfALogThatAnEarlierReleaseHadLastMoreIsRead) {
  fill(3'000);
  const auto now = scan(ScanExtent::kEnd);
  for (const std::uint64_t copy : {0, 1}) {  // which counted the epochs, and left the rest
    const std::span<std::byte> block{platter_->block(kSuperblockAt[copy]), kBlockBytes};
    auto& superblock = *reinterpret_cast<Superblock*>(block.data());
    superblock.limits_epoch = static_cast<std::uint16_t>(superblock.limits_epoch - 1);
    seal_block(block, BlockKind::kSuperblock, kIdentity, copy, superblock.header.epoch);
  }
  const auto then = scan(ScanExtent::kEnd);
  EXPECT_LT(then->read_from + 500, now->read_from);
  EXPECT_EQ(then->recovered.accepted.front().instance, Instance{2'998 - consensus::kUndecidedMax});
}

TEST_P(LogRestFormatsTest, DamageThatIsFoundLaterIsToldOf) {
  fill(3'000);
  corrupt(499);
  const auto whole = scan(ScanExtent::kWhole);
  const std::size_t missing = whole->recovered.missing.size();
  EXPECT_GT(missing, 0u);
  ASSERT_EQ(open_end(), "");
  EXPECT_EQ(log_->findings(), "");
  while (poll().busy) {
  }
  std::set<Instance> lost;
  for (LogValue value; log_->next_read(value);) {
    EXPECT_EQ(value.ballot, consensus::kNoBallot);
    lost.insert(value.wanted.instance);
  }
  EXPECT_TRUE(std::ranges::equal(lost, whole->recovered.missing));
  const std::string blocks = !writes_extents_ ? "499 to 499" : "494 to 506";
  EXPECT_NE(told_.find("log blocks " + blocks + " are damaged (corrupt)"), std::string::npos)
      << told_;
  EXPECT_NE(told_.find(std::to_string(missing) + " decided instances"), std::string::npos);
  EXPECT_EQ(log_->counters()[LogCounter::kMissingInstances].get(), missing);
}

/// Phase 1 would take the others for never accepted.
TEST_P(LogRestFormatsTest, AllThatIsNotKnownChosenComesBackThoughTheLastRecordIsCut) {
  fill(1'100);
  for (std::uint64_t i = 1'102; i <= 1'600; ++i) accept(i, 50, 1'101, 3'000);
  accept(1'101, 50, 1'101, 3'000);  // came late, and with it all of these are known chosen
  rest();
  disk_->hold = true;
  accept(1'601, 50, 1'601, 10'000);
  log_->submit(now_);
  const MemoryDisk::Write write = disk_->writes().at(0);
  std::memcpy(platter_->bytes.data() + write.offset, write.data.data(), kBlockBytes);
  ASSERT_EQ(open_end(), "");
  const consensus::RecoveredAcceptor& recovered = log_->recovered();
  std::set<Instance> listed;
  for (const auto& accepted : recovered.accepted) listed.insert(accepted.instance);
  for (Instance i = recovered.chosen_below; i <= Instance{1'600}; ++i) {
    ASSERT_TRUE(listed.contains(i)) << raw(i);
  }
}

/// The acceptor goes on from before what it lost, and has to tell Phase 1 of all that follows.
TEST_P(LogRestFormatsTest, AllThatFollowsWhatWasLostLatelyComesBack) {
  fill(1'100);
  for (std::uint64_t i = 1'101; i <= 1'400; ++i) {  // in a few blocks, all read at a start
    accept(i, 50, i, 100);
    if (i % 16 == 0) poll();
  }
  rest();
  corrupt(scan(ScanExtent::kWhole)->index.at(Instance{1'200}).block);
  for (const ScanExtent extent : {ScanExtent::kEnd, ScanExtent::kWhole}) {
    const consensus::RecoveredAcceptor recovered = scan(extent)->recovered;
    ASSERT_FALSE(recovered.missing.empty());
    ASSERT_LT(recovered.missing.back() + 1 + kUndecided, recovered.chosen_below);
    EXPECT_EQ(recovered.accepted.front().instance, recovered.missing.back() + 1);
    EXPECT_EQ(recovered.accepted.front().bytes.size(), 100u);
  }
}

TEST_P(LogRestFormatsTest, RoomIsMadeOnceWhatWasGivenUpWasRead) {
  fill(3'000);
  const std::uint64_t full = poll().full;
  ASSERT_EQ(open_end(), "");
  log_->trim(Instance{2'900});
  EXPECT_EQ(poll().full, full);
  while (poll().busy) {
  }
  EXPECT_LT(poll().full, full / 4);
  EXPECT_EQ(read(2'900), 50u);
  ASSERT_EQ(open_end(), "");
  EXPECT_TRUE(log_->recovered().missing.empty());
}

/// A full log gets no further instance, and so no further trim.
TEST_P(LogRestFormatsTest, RoomIsMadeOfWhatWasGivenUpBeforeTheStart) {
  fill(7'000);
  const std::uint64_t space = poll().space;
  ASSERT_EQ(open_end(), "");
  log_->trim(Instance{6'900});
  promise(60);  // its superblock says what was given up, and that the log begins where it did
  while (poll().durable == 0) {
  }
  ASSERT_EQ(open_end(), "");
  ASSERT_EQ(log_->recovered().trimmed_below, Instance{6'900});
  poll();
  while (poll(kSecond).busy) {
  }
  EXPECT_GT(poll().space, 2 * space);
  EXPECT_EQ(read(6'900), 50u);
}

TEST_P(LogRestFormatsTest, RoomIsMadeOfWhatWasGivenUpWhileItWasWritten) {
  format(256);
  ASSERT_EQ(open_end(), "");
  for (std::uint64_t i = 1; i <= 60; ++i) accept(i, 50, i, 10'000);
  log_->trim(Instance{61});
  rest();
  EXPECT_LT(poll().full, 10u);
}

/// Instances rise, some are accepted again, with another value as long as they are not chosen;
/// several lives; then anything rots.
TEST_P(LogRestFormatsTest, FindsWhatReadingTheWholeLogFinds) {
  std::uint64_t later = 0;
  for (std::uint64_t seed = 1; seed <= 15; ++seed) {
    SCOPED_TRACE("seed " + std::to_string(seed));
    std::mt19937_64 random(seed);
    fill(1'100);
    std::uint64_t next = 1'101;
    std::uint64_t chosen = 1'100;
    std::uint64_t ballot = 50;
    for (int life = 0; life < 3; ++life) {
      ASSERT_EQ(open_end(), "");
      for (std::uint64_t turns = random() % 800; turns != 0; --turns) {
        const bool again = random() % 8 == 0 && next > chosen;
        if (again) ++ballot;
        const std::uint64_t instance = again ? chosen + random() % (next - chosen) : next++;
        accept(instance, ballot, chosen, random() % 8'000);
        chosen = std::max(chosen + random() % (next - chosen + 1), next - kUndecided + 1);
        if (random() % 8 == 0) poll();
      }
      rest();
    }
    for (std::uint64_t hits = random() % 5; hits != 0; --hits) {
      const std::uint64_t at = random() % log_->counters()[LogCounter::kBlocks].get();
      for (std::uint64_t i = 0; i <= random() % 80; ++i) corrupt(at + i);
    }
    const auto whole = scan(ScanExtent::kWhole);
    ASSERT_EQ(open_end(), "");
    EXPECT_EQ(log_->recovered().chosen_below, whole->recovered.chosen_below);
    EXPECT_EQ(log_->recovered().unknown, whole->recovered.unknown);
    const std::size_t at_start = log_->recovered().missing.size();
    const auto expected = read_all(*whole, next);
    auto found = read_all(next);
    for (const auto& [instance, of] : expected) {
      ASSERT_EQ(found[instance], of) << instance;
    }
    EXPECT_EQ(log_->counters()[LogCounter::kMissingInstances].get(),
              whole->recovered.missing.size());
    later += whole->recovered.missing.size() - at_start;
  }
  EXPECT_GT(later, 50u);
}

}  // namespace
}  // namespace annulus::recovery
