#include "perf/bench/cluster/capacity_model.h"

#include <gtest/gtest.h>

namespace annulus::bench {
namespace {

CommandCost example_cost() {
  return {.stage_ns = {{"acceptor", 100}, {"learner", 50}, {"worker", 1'000}}, .wire_bytes = 500};
}

TEST(CapacityModel, SpareCoresGoToTheWorkers) {
  const Capacity capacity = model_capacity(example_cost(), 8, 100);
  EXPECT_EQ(capacity.threads.at("acceptor"), 1U);
  EXPECT_EQ(capacity.threads.at("worker"), 5U);
  EXPECT_EQ(capacity.limit, "worker");
  EXPECT_DOUBLE_EQ(capacity.per_second, 5e6);
}

TEST(CapacityModel, ASerialStageLimitsALargeServer) {
  const Capacity capacity = model_capacity(example_cost(), 32, 100);
  EXPECT_EQ(capacity.limit, "acceptor");
  EXPECT_DOUBLE_EQ(capacity.per_second, 10e6);
}

TEST(CapacityModel, ASlowNetworkLimitsALargeServer) {
  const Capacity capacity = model_capacity(example_cost(), 32, 25);
  EXPECT_EQ(capacity.limit, "network");
  EXPECT_DOUBLE_EQ(capacity.per_second, 6.25e6);
}

}  // namespace
}  // namespace annulus::bench
