#include "statemachine/sessions/recent_answers.h"

#include <gtest/gtest.h>

#include <string>

namespace annulus::statemachine {
namespace {

class RecentAnswersTest : public testing::Test {
 protected:
  static constexpr std::uint64_t kSession = (1U << kSessionSlotBits) + 3;
  static constexpr std::uint64_t kCapacity = RecentAnswers::kCapacity;

  RecentAnswersTest() { floors_.open(kSession, 1, 0); }

  /// Replies of every length occur.
  static std::string reply_to(std::uint64_t sequence) {
    return std::to_string(100'000'000 + sequence).substr(1 + sequence % 9);
  }
  void add(std::uint64_t first, std::uint64_t last, ClassId id = kSystemClass) {
    for (std::uint64_t sequence = first; sequence <= last; ++sequence) {
      const std::string reply = reply_to(sequence);
      recent_.add(id,
                  {.session = kSession,
                   .sequence = sequence,
                   .bytes = static_cast<std::uint32_t>(reply.size()),
                   .status = CommandStatus::kNotFound,
                   .partitions = 7},
                  reinterpret_cast<const std::byte*>(reply.data()));
    }
  }
  std::string find(std::uint64_t sequence, ClassId id = kSystemClass) {
    const CachedAnswer* const answer = cache_.find(id, kSession, sequence);
    if (answer == nullptr) return "none";
    EXPECT_EQ(answer->status, CommandStatus::kNotFound);
    EXPECT_EQ(answer->partitions, 7);
    return {reinterpret_cast<const char*>(answer->reply().data()), answer->bytes};
  }

  SessionFloors floors_;
  AnswerCache cache_{{}, floors_, 100'000'000};
  RecentAnswers recent_{cache_, floors_};
};

TEST_F(RecentAnswersTest, UnconfirmedAnswersSurviveManyLapsOfTheRing) {
  add(1, 3 * kCapacity + 5);
  recent_.settle();
  for (std::uint64_t sequence = 1; sequence <= 3 * kCapacity + 5; ++sequence) {
    ASSERT_EQ(find(sequence), reply_to(sequence));
  }
}

TEST_F(RecentAnswersTest, ACutFindsFewOfTheAnswersThatWereConfirmedBeforeIt) {
  for (std::uint64_t first = 1; first < kCapacity; first += 100) {
    floors_.raise(kSession, first);
    add(first, first + 99);
  }
  cache_.log_of(kSystemClass).hold();
  recent_.settle();
  std::uint64_t kept = 0;
  cache_.log_of(kSystemClass).for_each([&](const CachedAnswer&) { ++kept; });
  EXPECT_GE(kept, 100U);
  EXPECT_LE(kept, 700U);
}

TEST_F(RecentAnswersTest, EachAnswerSettlesOnceAndInItsOwnClass) {
  add(1, 1);
  add(2, 2, kSequencerClass);
  recent_.settle();
  recent_.settle();
  EXPECT_EQ(find(2), "none");
  EXPECT_EQ(find(2, kSequencerClass), reply_to(2));
  int answers = 0;
  cache_.for_each([&](ClassId, const CachedAnswer&) { ++answers; });
  EXPECT_EQ(answers, 2);
}

TEST_F(RecentAnswersTest, ConfirmedAnswersNeverReachTheCache) {
  for (std::uint64_t first = 1; first < 5 * kCapacity; first += kCapacity / 2) {
    floors_.raise(kSession, first);
    add(first, first + kCapacity / 2 - 1);
  }
  EXPECT_EQ(cache_.bytes(), 0U);
}

TEST_F(RecentAnswersTest, AHeldLogGetsAnswersThatWereConfirmedAfterTheCut) {
  add(1, 2);
  cache_.log_of(kSystemClass).hold();
  floors_.raise(kSession, 3);
  recent_.settle();
  EXPECT_EQ(find(1), reply_to(1));
}

}  // namespace
}  // namespace annulus::statemachine
