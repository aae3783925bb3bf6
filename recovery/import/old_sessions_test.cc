// The segments here are written byte by byte, as releases with checkpoint versions up to 3 did.
#include "recovery/import/old_sessions.h"

#include <gtest/gtest.h>

#include <cstring>
#include <random>
#include <string>

namespace annulus::recovery {
namespace {

using statemachine::CommandStatus;
using statemachine::kSequencerClass;

class OldSessionsTest : public testing::Test {
 protected:
  using Segment = std::vector<std::byte>;
  static constexpr std::uint32_t kSlot = 3;
  static constexpr std::uint64_t kSession =
      5 * std::uint64_t{statemachine::kSessionSlotsMax} + kSlot;
  static constexpr std::uint32_t kRecordBytes = 192;  // for a window of 4 and replies of 8 bytes
  static constexpr std::size_t kRecordAt = 128;
  static constexpr std::uint8_t kKept = 1;
  static constexpr std::uint8_t kDropped = 2;

  template <typename T>
  static void put(Segment& segment, std::size_t at, const T& value) {
    std::memcpy(&segment.at(at), &value, sizeof value);
  }
  static Segment make_segment(std::uint32_t key_class, std::uint32_t bytes) {
    statemachine::SegmentHeader header{};
    header.magic = statemachine::kSegmentMagic;
    header.version = 1;
    header.key_class = key_class;
    header.used_bytes = bytes;
    Segment segment(bytes);
    put(segment, 0, header);
    return segment;
  }
  static Segment make_records(std::uint32_t group, std::uint32_t count) {
    Segment segment = make_segment(group, kRecordAt + count * kRecordBytes);
    put(segment, 64, u32le{kRecordBytes});
    return segment;
  }

  /// One unordered session, whose floor is 10.
  OldSessionsTest() {
    put(root_, 64, u64le{5});
    put(root_, 72, u64le{0b0110});  // partitions
    put(root_, 80, u64le{77});      // since
    put(root_, 88, statemachine::LimitEntry{1'000, 4, 1, {}});
    statemachine::SessionRecord record{};
    record.id = kSession;
    record.opener_node = 9;
    record.window = 4;
    record.floor = 10;
    record.speculated = 32;  // the size of an entry
    record.reply_bytes = 8;
    put(records_, kRecordAt, record);
    put_entry(9, kKept, "stale", 0);
    put_entry(10, kKept, "ten", 0);
    put_entry(12, kDropped, "", pack_run(consensus::PartitionMask{0b1111}));
  }
  void put_entry(std::uint64_t sequence, std::uint8_t state, const std::string& reply,
                 std::uint8_t partitions) {
    const std::size_t at = kRecordAt + 64 + sequence % 4 * 32;
    put(records_, at, u64le{sequence});
    put(records_, at + 16, static_cast<std::uint8_t>(reply.size()));
    put(records_, at + 18, CommandStatus::kNotFound);
    put(records_, at + 19, state);
    put(records_, at + 20, partitions);
    std::memcpy(&records_[at + 24], reply.data(), reply.size());
  }

  Status load(const std::vector<Segment>& segments, std::uint32_t partitions = 4) {
    state_.clear();
    OldSessions old(partitions);
    for (const Segment& segment : segments) {
      if (Status added = old.add(segment); !added) return added;
    }
    Status restored = old.restore(state_);
    if (restored) old.restore_answers(state_.answers);
    return restored;
  }
  const statemachine::CachedAnswer* answer(std::uint64_t sequence) {
    return state_.answers.find(kSequencerClass, kSession, sequence);
  }

  statemachine::EngineState state_{{.sessions_max = 64, .segment_bytes = 4'096, .segments_max = 8},
                                   {}};
  Segment root_ = make_segment(16, 104);
  Segment records_ = make_records(kSlot, 1);
};

TEST_F(OldSessionsTest, TheRootAndTheSessionsAreRestored) {
  ASSERT_TRUE(load({records_, root_}));
  EXPECT_EQ(state_.sessions.ever_opened(), 5U);
  EXPECT_EQ(state_.held.partitions, consensus::PartitionMask{0b0110});
  EXPECT_EQ(state_.held.since, consensus::Instance{77});
  ASSERT_EQ(state_.limits.size(), 1U);
  EXPECT_EQ(state_.limits[0].bytes, 1'000U);
  EXPECT_EQ(state_.sessions.opened_by({consensus::NodeId{9}, 0, 0}), kSession);
  EXPECT_TRUE(state_.sessions.was_executed(kSession, 10));
  EXPECT_FALSE(state_.sessions.was_executed(kSession, 11));
  EXPECT_TRUE(state_.sessions.was_executed(kSession, 12));
}

TEST_F(OldSessionsTest, AnswersFromTheFloorOnAreCached) {
  ASSERT_TRUE(load({root_, records_}));
  EXPECT_EQ(answer(9), nullptr);
  EXPECT_EQ(answer(11), nullptr);
  ASSERT_TRUE(answer(10) != nullptr && answer(12) != nullptr);
  EXPECT_EQ(answer(10)->status, CommandStatus::kNotFound);
  EXPECT_TRUE(std::ranges::equal(answer(10)->reply(), std::as_bytes(std::span("ten", 3))));
  EXPECT_EQ(answer(12)->status, CommandStatus::kReplyDropped);
}

TEST_F(OldSessionsTest, AnAnswerThatNamesNoPartitionsIsOfThoseThatAreHeld) {
  ASSERT_TRUE(load({root_, records_}));
  EXPECT_EQ(answer(10)->partitions, pack_run(consensus::PartitionMask{0b0110}));
  EXPECT_EQ(answer(12)->partitions, pack_run(consensus::PartitionMask{0b1111}));
  ASSERT_TRUE(load({make_segment(16, 72), records_}, 2));
  EXPECT_EQ(answer(10)->partitions, pack_run(consensus::PartitionMask{0b11}));
  ASSERT_TRUE(load({make_segment(16, 72), records_}, 1));
  EXPECT_EQ(answer(10)->partitions, 0);
}

TEST_F(OldSessionsTest, ASegmentWithoutSessionsStillTakesMemory) {
  ASSERT_TRUE(load({root_, records_}));
  const std::uint32_t left = state_.sessions.memory().segments_left();
  ASSERT_TRUE(load({root_, records_, make_records(7, 0)}));
  EXPECT_EQ(state_.sessions.memory().segments_left(), left - 1);
}

TEST_F(OldSessionsTest, ATableThatDoesNotFitTogetherIsRefused) {
  EXPECT_FALSE(load({records_}));
  EXPECT_FALSE(load({root_, root_, records_}));
  EXPECT_FALSE(load({root_, records_, records_}));
  const auto refuses_with = [&](std::size_t at, std::uint8_t value) {
    Segment changed = records_;
    put(changed, at, value);
    return !load({root_, changed});
  };
  EXPECT_TRUE(refuses_with(64, 0)) << "records of no size";
  EXPECT_TRUE(refuses_with(kRecordAt + 28, 8)) << "a window beyond the record";
  EXPECT_TRUE(refuses_with(kRecordAt + 64 + 16, 9)) << "a reply beyond its entry";
  EXPECT_TRUE(refuses_with(kRecordAt + 64 + 19, 3)) << "a command that is still being executed";
  EXPECT_TRUE(refuses_with(kRecordAt + 64, 16)) << "a sequence beyond the window";
}

TEST_F(OldSessionsTest, WhateverIsAcceptedCanBeSavedAndLoadedInTheNewLayout) {
  std::mt19937 random(1);
  int accepted = 0;
  for (int i = 0; i < 5'000; ++i) {
    std::vector<Segment> segments{root_, records_};
    Segment& changed = segments[random() % 2];
    changed[random() % changed.size()] = static_cast<std::byte>(random());
    if (!load(segments)) continue;
    ++accepted;
    const std::uint64_t hash = state_.hash(true);
    const std::vector<std::byte> saved = state_.save();
    state_.clear();
    ASSERT_TRUE(state_.load(saved));
    ASSERT_EQ(state_.hash(true), hash);
  }
  EXPECT_GT(accepted, 1'000);
  EXPECT_LT(accepted, 4'900);
}

}  // namespace
}  // namespace annulus::recovery
