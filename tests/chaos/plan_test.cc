#include "tests/chaos/plan.h"

#include <gtest/gtest.h>

#include <set>

namespace annulus::chaos {
namespace {

Plan plan_with_all_faults(std::uint64_t seed) {
  std::vector<const FaultType*> types;
  for (const FaultType& type : fault_types()) types.push_back(&type);
  return Plan(seed, types);
}

TEST(ChaosPlan, ASeedDealsEveryFaultInTheSameOrder) {
  Plan plan = plan_with_all_faults(5);
  Plan twin = plan_with_all_faults(5);
  std::set<FaultKind> kinds;
  for (std::size_t i = 0; i < fault_types().size(); ++i) {
    const Fault fault = plan.next();
    EXPECT_EQ(describe(fault), describe(twin.next()));
    EXPECT_TRUE(kinds.insert(fault.type->kind).second);
  }
}

TEST(ChaosPlan, DamagesTheLogOfOnlyOneServer) {
  Plan plan = plan_with_all_faults(1);
  std::set<std::uint32_t> victims;
  for (int i = 0; i < 1'000; ++i) {
    const Fault fault = plan.next();
    if (fault.type->kind == FaultKind::kDamagedLog) victims.insert(fault.servers[0]);
  }
  EXPECT_EQ(victims.size(), 1U);
}

TEST(ChaosPlan, WrongClocksAreAheadAndBehindBySecondsToYears) {
  Plan plan = plan_with_all_faults(1);
  std::set<std::int64_t> offsets;
  for (int i = 0; i < 1'000; ++i) {
    if (const Fault fault = plan.next(); fault.clock) offsets.insert(fault.clock->offset_seconds);
  }
  constexpr std::int64_t kYear = 31'536'000;
  EXPECT_LT(*offsets.begin(), -kYear);
  EXPECT_GT(*offsets.rbegin(), kYear);
  EXPECT_EQ(*offsets.lower_bound(-4), 5);
}

TEST(ChaosPlan, SeedsVaryEverySetting) {
  for (const char* setting :
       {"partitions 1", "workers 1", "proxy threads 1", "ordered", "transport", "storage",
        "receiver", "sender", "notifications", "entities"}) {
    std::set<bool> cases;
    for (std::uint64_t seed = 1; seed <= 20; ++seed) {
      cases.insert(describe(draw_settings(seed, 0)).find(setting) != std::string::npos);
    }
    EXPECT_EQ(cases.size(), 2U) << setting;
  }
}

}  // namespace
}  // namespace annulus::chaos
