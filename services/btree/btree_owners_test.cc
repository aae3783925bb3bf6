#include <gtest/gtest.h>

#include <algorithm>
#include <string>
#include <vector>

#include "services/btree/btree.h"
#include "services/btree/btree_bodies.h"
#include "services/btree/btree_command_stream.h"
#include "statemachine/owned_harness.h"

namespace annulus::statemachine::btree {
namespace {

std::vector<ContentHash> hashes_of(const Service& service) {
  std::vector<ContentHash> hashes(service.key_classes());
  service.hashes(hashes);
  return hashes;
}

struct Seen {
  std::uint64_t refused = 0;  // for want of room
  std::uint64_t alone = 0;    // executed while nothing else was
};

/// Has the same commands executed in order by one worker, and spread over several.
void compare(std::uint32_t rounds, std::uint64_t limit_bytes, std::uint32_t owners,
             OwnedHarness::Mode mode, std::uint64_t seed, Seen& seen) {
  constexpr std::uint32_t kCommands = 600;
  BtreeService one(BtreeOptions{.limit_bytes = limit_bytes});
  BtreeService spread(BtreeOptions{.limit_bytes = limit_bytes});
  ServiceHarness harness;
  OwnedHarness workers(spread, owners, mode, seed);
  Stream stream(seed);
  for (std::uint32_t round = 0; round < rounds; ++round) {
    const std::vector<std::string> bodies = stream.next(kCommands);
    const std::vector<Answer> wanted = harness.run_all(one, bodies);
    ASSERT_EQ(workers.run_all(bodies), wanted) << "round " << round;
    ASSERT_EQ(spread.room(), one.room());
    ASSERT_EQ(spread.segments().count(), one.segments().count());
    ASSERT_EQ(hashes_of(spread), hashes_of(one));
    seen.refused += static_cast<std::uint64_t>(
        std::count(wanted.begin(), wanted.end(), Answer{CommandStatus::kNoSpace, ""}));
  }
  seen.alone = workers.alone();
  EXPECT_TRUE(hashes_agree(spread));
  EXPECT_TRUE(all_sound(spread));
  ASSERT_TRUE(spread.on_segments_installed().ok());
  EXPECT_EQ(spread.room(), one.room());
  EXPECT_EQ(hashes_of(spread), hashes_of(one));
}

class BtreeOwners : public testing::TestWithParam<std::uint32_t> {};

TEST_P(BtreeOwners, StateAndAnswersAreThoseOfOneWorker) {
  Seen seen;
  compare(20, 200'000, GetParam(), OwnedHarness::Mode::kInterleaved, GetParam(), seen);
  EXPECT_GT(seen.refused, 50u);
  EXPECT_GT(seen.alone, seen.refused);
}
INSTANTIATE_TEST_SUITE_P(OneToEight, BtreeOwners, testing::Range(1u, 9u));

TEST(BtreeOwnersOnThreads, StateAndAnswersAreThoseOfOneWorker) {
  Seen seen;
  compare(40, std::uint64_t{100} << 20, 4, OwnedHarness::Mode::kThreads, 21, seen);
  EXPECT_EQ(seen.refused, 0u);
  EXPECT_LT(seen.alone, 2'000u);
}

TEST(BtreeLimit, TheFirstOfTwoInsertsTakesTheLastRoom) {
  const std::string low = insert_body(1, std::string(500, 'l'));
  const std::string high = insert_body(kLastKey, std::string(500, 'h'));
  const std::vector<Answer> wanted = {{CommandStatus::kOk, integer(1)},
                                      {CommandStatus::kNoSpace, ""}};
  for (const auto& bodies : {std::vector{low, high}, std::vector{high, low}}) {
    BtreeService service(BtreeOptions{.limit_bytes = 1'000});
    OwnedHarness workers(service, 2, OwnedHarness::Mode::kInterleaved, 1);
    EXPECT_EQ(workers.run_all(bodies), wanted);
  }
}

TEST(BtreeInverse, CommandsThatWereTakenBackLeaveNoTrace) {
  BtreeService one(BtreeOptions{.limit_bytes = std::uint64_t{100} << 20});
  BtreeService service(BtreeOptions{.limit_bytes = std::uint64_t{100} << 20});
  ServiceHarness harness;
  OwnedHarness workers(service, 3, OwnedHarness::Mode::kInterleaved, 1);
  Stream stream(7);
  for (int round = 0; round < 20; ++round) {
    ASSERT_EQ(workers.inverse_fault(stream.next(600)), "");
    const std::vector<std::string> bodies = stream.next(600);
    ASSERT_EQ(workers.run_all(bodies), harness.run_all(one, bodies));
  }
  EXPECT_GT(workers.inverted(), 9'000u);
}

TEST(BtreeInverse, IsNotRefusedAboveTheLimit) {
  BtreeService service(BtreeOptions{.limit_bytes = 1'000});
  ServiceHarness().run(service, insert_body(1, "value"));
  service.set_limit(0);
  OwnedHarness workers(service, 1, OwnedHarness::Mode::kInterleaved, 1);
  EXPECT_EQ(workers.inverse_fault({body_of({.op = BtreeOp::kDelete, .key = 1})}), "");
  EXPECT_EQ(workers.inverted(), 1u);
}

TEST(BtreeRoutes, BoundGrowthAndNameTheClassesOfTheFootprint) {
  BtreeService service(BtreeOptions{.limit_bytes = std::uint64_t{100} << 20});
  ServiceHarness harness;
  Stream stream(5);
  for (int i = 0; i < 20'000; ++i) {
    const std::string body = stream.next();
    const Command command{nullptr, bytes(body)};
    Route route;
    service.route({&command, 1}, {&route, 1});
    Footprint footprint;
    service.footprint(bytes(body), footprint);
    const Access access = footprint.accesses().empty() ? Access{} : footprint.accesses()[0];
    ASSERT_EQ(route.first_class, class_of(access.first));
    ASSERT_EQ(route.last_class, class_of(access.last));
    const std::uint64_t before = service.room();
    harness.run(service, body);
    ASSERT_LE(before, service.room() + route.growth);
  }
}

}  // namespace
}  // namespace annulus::statemachine::btree
