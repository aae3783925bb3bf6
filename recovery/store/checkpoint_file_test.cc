// Checkpoints on disk: the newest whole one comes back whatever happened to the one after it.
#include "recovery/store/checkpoint_file.h"

#include <gtest/gtest.h>

#include <cstring>
#include <random>

#include "tests/support/memory_disk.h"
#include "tests/support/restored_state.h"

namespace annulus::recovery {
namespace {

using consensus::Instance;
using consensus::NodeId;
using statemachine::ImageSegment;
using support::MemoryDisk;
using support::Platter;
using support::Restored;
using Bytes = std::vector<std::byte>;

std::string complaints;

/// Its empty segments are left out of a copy.
struct State {
  static constexpr std::size_t kSegments = 21;
  Instance instance{};
  std::vector<Bytes> segments = std::vector<Bytes>(kSegments);
};

class CheckpointFileTest : public testing::Test {
 protected:
  static constexpr CheckpointIdentity kIdentity{77, NodeId{3}};
  static constexpr std::uint32_t kSegmentMax = 20'000;

  /// Opens what is on the platter; the error, if that fails.
  std::string open(const CheckpointIdentity& identity = kIdentity) {
    file_.reset();
    complaints.clear();
    auto disk = std::make_unique<MemoryDisk>(platter_);
    disk_ = disk.get();
    auto opened = CheckpointFile::open(std::move(disk), identity,
                                       {.segment_bytes_max = kSegmentMax,
                                        .segments_max = 64,
                                        .tell = [](const std::string& text) { complaints += text; },
                                        .renewed_every = renewed_every_},
                                       restored_);
    if (!opened) return opened.error().message;
    file_ = std::move(opened).value();
    return "";
  }

  /// Some segments are others than in the last one.
  void change(std::size_t changed) {
    for (std::size_t i = 0; i < changed; ++i) {
      Bytes& segment = state_.segments[random_() % state_.segments.size()];
      segment.resize(64 + random_() % (kSegmentMax - 64));
      for (std::byte& each : segment) each = static_cast<std::byte>(random_());
      std::ranges::fill(reinterpret_cast<statemachine::SegmentHeader*>(segment.data())->pad, 0);
    }
    state_.instance = state_.instance + 1 + random_() % 100;
  }
  void begin() {
    copy_.clear();
    for (const Bytes& segment : state_.segments) {
      if (segment.empty()) continue;
      const std::size_t at = copy_.size();
      copy_.resize(at + sizeof(ImageSegment) +
                   statemachine::padded(static_cast<std::uint32_t>(segment.size())));
      auto& head = *reinterpret_cast<ImageSegment*>(copy_.data() + at);
      head.bytes = static_cast<std::uint32_t>(segment.size());
      head.service = 1;
      std::memcpy(copy_.data() + at + sizeof head, segment.data(), segment.size());
    }
    file_->begin(copy_, state_.instance, kSecond);
  }
  CheckpointProgress poll() { return file_->poll(now_ += kMillisecond); }
  CheckpointProgress write() {
    begin();
    CheckpointProgress progress = CheckpointProgress::kWriting;
    for (int i = 0; i < 1'000 && progress == CheckpointProgress::kWriting; ++i) progress = poll();
    return progress;
  }
  void expect_restored(State state) {
    ASSERT_EQ(file_->held(), state.instance);
    std::erase(state.segments, Bytes());
    ASSERT_EQ(restored_.segments, state.segments);
  }

  /// Where the newest checkpoint has a segment.
  std::span<std::byte> slot_of(std::size_t segment) {
    MemoryDisk disk(platter_);
    std::array<CheckpointHead, 2> heads{};
    for (const std::uint32_t copy : {0, 1}) EXPECT_TRUE(read_head(disk, copy, heads[copy]));
    std::vector<CheckpointSegment> list;
    EXPECT_TRUE(read_list(disk, heads[heads[0].revision < heads[1].revision], list));
    return std::span(platter_->bytes)
        .subspan(list.at(segment).block * kBlockBytes, list[segment].bytes);
  }

  std::shared_ptr<Platter> platter_ = std::make_shared<Platter>(1'024);
  MemoryDisk* disk_ = nullptr;
  std::unique_ptr<CheckpointFile> file_;
  Restored restored_;
  std::uint64_t renewed_every_ = ~std::uint64_t{0};
  std::mt19937_64 random_{1};
  State state_;
  Bytes copy_;  // that is being written
  Nanos now_ = kSecond;
};

TEST_F(CheckpointFileTest, TheNewestComesBack) {
  ASSERT_EQ(open(), "");
  EXPECT_EQ(file_->held(), Instance{});
  for (int i = 0; i < 10; ++i) {
    change(10);
    ASSERT_EQ(write(), CheckpointProgress::kDone);
    EXPECT_EQ(file_->poll(now_), CheckpointProgress::kIdle);
    if (i % 3 != 0) continue;
    ASSERT_EQ(open(), "");
    expect_restored(state_);
    EXPECT_EQ(complaints, "");
  }
}

TEST_F(CheckpointFileTest, WhatHasNotChangedIsNotWrittenAgain) {
  ASSERT_EQ(open(), "");
  change(200);
  ASSERT_EQ(write(), CheckpointProgress::kDone);
  const std::uint64_t written = file_->counters()[CheckpointFileCounter::kSegmentsWritten].get();
  EXPECT_EQ(written, State::kSegments);
  change(1);
  ASSERT_EQ(write(), CheckpointProgress::kDone);
  EXPECT_EQ(file_->counters()[CheckpointFileCounter::kSegmentsWritten].get(), written + 1);
  // The segments after one that is gone are still recognised.
  state_.segments[8].clear();
  ASSERT_EQ(write(), CheckpointProgress::kDone);
  EXPECT_EQ(file_->counters()[CheckpointFileCounter::kSegmentsWritten].get(), written + 1);
  ASSERT_EQ(open(), "");
  expect_restored(state_);
}

/// At any point, with any part of what was being written on the platter.
TEST_F(CheckpointFileTest, ALossOfPowerCostsNoWholeCheckpoint) {
  ASSERT_EQ(open(), "");
  State last;
  std::uint32_t cut = 0;
  for (int i = 0; i < 300; ++i) {
    change(1 + random_() % 15);
    disk_->hold = true;
    begin();
    CheckpointProgress progress = CheckpointProgress::kWriting;
    for (std::uint64_t steps = random_() % 20; steps != 0; --steps) {
      progress = poll();
      if (progress != CheckpointProgress::kWriting) break;
      while (!disk_->writes().empty() && random_() % 3 != 0) {
        disk_->complete(random_() % disk_->writes().size());
      }
    }
    if (progress == CheckpointProgress::kDone) last = state_;
    disk_->lose_power(random_);
    ASSERT_EQ(open(), "");
    // Its head may have come to the disk before the power went.
    if (file_->held() == state_.instance) last = state_;
    cut += file_->held() != state_.instance ? 1 : 0;
    if (last.instance == Instance{}) continue;
    expect_restored(last);
    if (HasFatalFailure()) return;
  }
  EXPECT_GT(cut, 50u);
  EXPECT_LT(cut, 250u);
}

TEST_F(CheckpointFileTest, WhereNothingIsWholeAllIsWrittenAnew) {
  ASSERT_EQ(open(), "");
  change(200);
  ASSERT_EQ(write(), CheckpointProgress::kDone);
  platter_->bytes[kSegmentsAt * kBlockBytes] ^= std::byte{1};
  ASSERT_EQ(open(), "");
  EXPECT_NE(complaints.find("it holds no intact checkpoint"), std::string::npos) << complaints;
  EXPECT_TRUE(restored_.segments.empty());
  ASSERT_EQ(write(), CheckpointProgress::kDone);
  ASSERT_EQ(open(), "");
  expect_restored(state_);
}

TEST_F(CheckpointFileTest, DamageIsToldAndTheOlderOneIsUsed) {
  ASSERT_EQ(open(), "");
  change(200);
  ASSERT_EQ(write(), CheckpointProgress::kDone);
  const State older = state_;
  const Bytes before = platter_->bytes;
  change(200);
  ASSERT_EQ(write(), CheckpointProgress::kDone);
  std::size_t at = kSegmentsAt * kBlockBytes;
  while (platter_->bytes[at] == before[at]) ++at;
  platter_->bytes[at] ^= std::byte{1};
  ASSERT_EQ(open(), "");
  expect_restored(older);
  EXPECT_NE(complaints.find("is damaged; the replica looks for an older checkpoint"),
            std::string::npos)
      << complaints;
  EXPECT_TRUE(file_->needs_repair());
  change(5);
  ASSERT_EQ(write(), CheckpointProgress::kDone);
  EXPECT_FALSE(file_->needs_repair());
  ASSERT_EQ(open(), "");
  expect_restored(state_);
}

TEST_F(CheckpointFileTest, AFlippedBitIsToldFromAStaleSlot) {
  constexpr std::size_t kSegment = 7;
  ASSERT_EQ(open(), "");
  change(200);
  ASSERT_EQ(write(), CheckpointProgress::kDone);
  const Bytes older(slot_of(kSegment).begin(), slot_of(kSegment).end());
  state_.segments[kSegment].back() ^= std::byte{1};
  ASSERT_EQ(write(), CheckpointProgress::kDone);
  const std::span<std::byte> slot = slot_of(kSegment);
  const auto expect_told = [&](const char* how) {
    ASSERT_EQ(open(), "");
    EXPECT_NE(complaints.find(how), std::string::npos) << complaints;
  };
  for (const std::size_t at : {std::size_t{0}, std::size_t{60}, slot.size() - 1}) {  // 60: the seal
    slot[at] ^= std::byte{4};
    expect_told("it has changed since it was written");
    slot[at] ^= std::byte{4};
  }
  std::ranges::copy(older, slot.begin());
  expect_told("its slot is stale");
  std::ranges::fill(slot, std::byte{0});
  expect_told("its slot is stale");
}

TEST_F(CheckpointFileTest, WhatIsShorterThanAHeaderComesBack) {
  ASSERT_EQ(open(), "");
  change(200);
  state_.segments.back().resize(8);
  ASSERT_EQ(write(), CheckpointProgress::kDone);
  ASSERT_EQ(open(), "");
  expect_restored(state_);
}

TEST_F(CheckpointFileTest, SegmentsWithoutSealsAreRead) {
  ASSERT_EQ(open(), "");
  change(200);
  ASSERT_EQ(write(), CheckpointProgress::kDone);
  for (std::size_t i = 0; i < state_.segments.size(); ++i) {
    ASSERT_FALSE(std::ranges::equal(slot_of(i), state_.segments[i]));
    std::ranges::copy(state_.segments[i], slot_of(i).begin());
  }
  ASSERT_EQ(open(), "");
  expect_restored(state_);
}

TEST_F(CheckpointFileTest, WhatRotsIsNotListedAgainOnceTheDiskIsDistrusted) {
  ASSERT_EQ(open(), "");
  change(200);
  ASSERT_EQ(write(), CheckpointProgress::kDone);
  slot_of(5).back() ^= std::byte{1};
  file_->distrust();
  ASSERT_EQ(write(), CheckpointProgress::kDone);
  ASSERT_EQ(open(), "");
  EXPECT_EQ(complaints, "");
  expect_restored(state_);
}

TEST_F(CheckpointFileTest, WhatRotsUnseenIsWrittenAnewInTime) {
  renewed_every_ = 8;
  ASSERT_EQ(open(), "");
  change(200);
  ASSERT_EQ(write(), CheckpointProgress::kDone);
  for (std::size_t i = 0; i < state_.segments.size(); ++i) slot_of(i).back() ^= std::byte{1};
  for (int i = 0; i < 8; ++i) ASSERT_EQ(write(), CheckpointProgress::kDone);
  EXPECT_EQ(file_->counters()[CheckpointFileCounter::kSegmentsWritten].get(),
            2 * state_.segments.size());
  ASSERT_EQ(open(), "");
  EXPECT_EQ(complaints, "");
  expect_restored(state_);
}

TEST_F(CheckpointFileTest, BothHeadsTornIsToldAsNoCheckpoint) {
  ASSERT_EQ(open(), "");
  change(200);
  for (int i = 0; i < 2; ++i) ASSERT_EQ(write(), CheckpointProgress::kDone);
  for (const std::uint64_t head : kHeadAt) platter_->bytes[head * kBlockBytes] ^= std::byte{1};
  ASSERT_EQ(open(), "");
  EXPECT_NE(complaints.find("it holds no intact checkpoint"), std::string::npos) << complaints;
}

TEST_F(CheckpointFileTest, AFullOrBrokenDiskCostsTheNewOneOnly) {
  ASSERT_EQ(open(), "");
  change(200);
  ASSERT_EQ(write(), CheckpointProgress::kDone);
  const State last = state_;
  for (const int error : {ENOSPC, EIO}) {
    change(100);
    disk_->hold = true;
    begin();
    while (disk_->writes().empty()) ASSERT_EQ(poll(), CheckpointProgress::kWriting);
    disk_->complete(0, -error);
    while (!disk_->writes().empty()) disk_->complete(0);
    EXPECT_EQ(poll(), CheckpointProgress::kFailed);
    disk_->hold = false;
  }
  EXPECT_NE(complaints.find("No space left on device"), std::string::npos) << complaints;
  EXPECT_EQ(complaints.find("Input/output error"), std::string::npos)
      << "told once, until one succeeds";
  ASSERT_EQ(open(), "");
  expect_restored(last);
}

/// An older one may well fit, but whoever changed the configuration is to hear of it.
TEST_F(CheckpointFileTest, AWholeOneThatFitsNoServiceIsRefused) {
  ASSERT_EQ(open(), "");
  for (int i = 0; i < 2; ++i) {
    change(100);
    ASSERT_EQ(write(), CheckpointProgress::kDone);
  }
  restored_.served = 2;
  const std::string refusal = open();
  EXPECT_NE(refusal.find("no such service"), std::string::npos) << refusal;
  EXPECT_NE(refusal.find("Start it with the [[services]]"), std::string::npos) << refusal;
  restored_.served = 1;
  ASSERT_EQ(open(), "");
  expect_restored(state_);
}

TEST_F(CheckpointFileTest, AnothersStateIsRefused) {
  ASSERT_EQ(open(), "");
  change(5);
  ASSERT_EQ(write(), CheckpointProgress::kDone);
  EXPECT_NE(open({77, NodeId{4}}).find("a 'directory' of its own"), std::string::npos);
  EXPECT_NE(open({78, NodeId{3}}).find("another cluster"), std::string::npos);
}

}  // namespace
}  // namespace annulus::recovery
