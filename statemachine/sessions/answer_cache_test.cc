// Cached answers: finding them in a log, trimming them, and the memory that they take.
#include "statemachine/sessions/answer_cache.h"

#include <gtest/gtest.h>

#include <map>
#include <random>
#include <string>

namespace annulus::statemachine {
namespace {

class AnswerCacheTest : public testing::Test {
 protected:
  static constexpr std::uint64_t kSession = (1U << kSessionSlotBits) + 3;
  static constexpr std::uint64_t kBytesMax = 100'000;
  static constexpr std::uint32_t kReservedBytes = 16;

  AnswerCacheTest() { floors_.open(kSession, 1, kReservedBytes); }

  static bool keep(AnswerCache& cache, std::uint64_t sequence, const std::string& reply,
                   std::uint64_t session = kSession) {
    const auto bytes = static_cast<std::uint32_t>(reply.size());
    return cache.keep(kSystemClass, {.session = session, .sequence = sequence, .bytes = bytes},
                      reinterpret_cast<const std::byte*>(reply.data()));
  }
  std::string find(std::uint64_t sequence, std::uint64_t session = kSession) {
    const CachedAnswer* const answer = cache_.find(kSystemClass, session, sequence);
    if (answer == nullptr) return "none";
    if (answer->status == CommandStatus::kReplyDropped) return "dropped";
    return {reinterpret_cast<const char*>(answer->reply().data()), answer->bytes};
  }

  SessionFloors floors_;
  AnswerCache cache_{{}, floors_, kBytesMax};
};

TEST_F(AnswerCacheTest, AnswerIsFoundByItsSessionAndWholeSequenceNumber) {
  EXPECT_EQ(find(1), "none");
  keep(cache_, 1, "one");
  EXPECT_EQ(find(1), "one");
  EXPECT_EQ(find(1, kSession + (1U << kSessionSlotBits)), "none");
  EXPECT_EQ(find((std::uint64_t{1} << 32) + 1), "none");
  EXPECT_EQ(cache_.find(kSequencerClass, kSession, 1), nullptr);
}

// Searches come between appends, trims and resizes, each of which the log's index has to follow.
TEST_F(AnswerCacheTest, IndexOfALogAgreesWithAMap) {
  std::mt19937 random(1);
  std::map<std::uint64_t, std::string> needed;
  for (std::uint64_t sequence = 1; sequence <= 20'000; ++sequence) {
    needed[sequence] = std::string(random() % (kReservedBytes + 1), static_cast<char>(random()));
    ASSERT_TRUE(keep(cache_, sequence, needed[sequence]));
    if (random() % 300 == 0) {
      const std::uint64_t floor = sequence - random() % needed.size();
      floors_.raise(kSession, floor);
      needed.erase(needed.begin(), needed.find(floor));
      if (random() % 2 == 0) cache_.trim();
    }
    const std::uint64_t asked = sequence - random() % needed.size();
    ASSERT_EQ(find(asked), needed[asked]) << sequence;
    ASSERT_EQ(find(sequence + 1), "none");
  }
}

TEST_F(AnswerCacheTest, MemoryStaysSmallWhileTheFloorFollows) {
  for (std::uint64_t sequence = 1; sequence <= 10'000; ++sequence) {
    floors_.raise(kSession, sequence);
    keep(cache_, sequence, "answer");
  }
  EXPECT_LE(cache_.bytes(), 2'048u);
}

TEST_F(AnswerCacheTest, TrimGivesTheMemoryOfAClosedSessionBack) {
  keep(cache_, 1, std::string(kBytesMax / 2, 'x'));
  floors_.close(kSession);
  ASSERT_TRUE(cache_.wants_trim());
  cache_.trim();
  EXPECT_EQ(cache_.bytes(), 0u);
  EXPECT_FALSE(cache_.wants_trim());
  EXPECT_EQ(find(1), "none");
}

TEST_F(AnswerCacheTest, OverTheLimitOnlyAnswersBeyondTheReservationAreDropped) {
  EXPECT_FALSE(keep(cache_, 1, std::string(kBytesMax, 'x')));
  EXPECT_EQ(find(1), "dropped");
  for (std::uint64_t sequence = 2; sequence < 5'000; ++sequence) {
    ASSERT_TRUE(keep(cache_, sequence, std::string(kReservedBytes, 'y')));
  }
  EXPECT_GT(cache_.bytes(), kBytesMax);
  EXPECT_EQ(find(4'999), std::string(kReservedBytes, 'y'));
}

TEST_F(AnswerCacheTest, T19HashTellsAnswersApartButNotWhatWasDroppedOrTrimmed) {
  AnswerCache roomy({}, floors_, 100 * kBytesMax);
  keep(roomy, 1, "below the floor");
  floors_.raise(kSession, 2);
  EXPECT_TRUE(keep(roomy, 2, std::string(kBytesMax, 'x')));
  EXPECT_FALSE(keep(cache_, 2, std::string(kBytesMax, 'x')));
  EXPECT_EQ(cache_.hash(), roomy.hash());
  keep(roomy, 3, "a");
  keep(cache_, 3, "b");
  EXPECT_NE(cache_.hash(), roomy.hash());
}

}  // namespace
}  // namespace annulus::statemachine
