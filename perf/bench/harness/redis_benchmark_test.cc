#include "perf/bench/harness/redis_benchmark.h"

#include <gtest/gtest.h>

namespace annulus::bench {
namespace {

std::string benchmark_row(const std::string& test, const std::string& rate) {
  return '"' + test + R"(",")" + rate + R"(","1.0","0.2","0.5","1.5","2.0","3.0")" + '\n';
}

TEST(RedisBenchmark, RefusesATestThatWasTooShortToTime) {
  const auto tests =
      parse_redis_benchmark(benchmark_row("SET", "50000.00") + benchmark_row("SPOP", "inf"));
  ASSERT_FALSE(tests.ok());
  EXPECT_NE(tests.error().message.find("could not time its test SPOP"), std::string::npos);
}

}  // namespace
}  // namespace annulus::bench
