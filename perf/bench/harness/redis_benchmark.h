// Runs the program redis-benchmark, and reads its figures.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "dataplane/result.h"

namespace annulus::bench {

struct RedisFigures {
  double per_second = 0;
  double p50_us = 0;
  double p99_us = 0;
};
using RedisTests = std::map<std::string, RedisFigures>;  // by name, such as "SET"

/// Reads the output of `redis-benchmark --csv`. It fails if a test was too short to have a rate.
annulus::Result<RedisTests> parse_redis_benchmark(const std::string& text);

/// Uses 50 connections to a port of 127.0.0.1. It fails at the first error that the server replies.
annulus::Result<RedisTests> run_redis_benchmark(const std::string& port,
                                                std::vector<std::string> options,
                                                int timeout_seconds);

}  // namespace annulus::bench
