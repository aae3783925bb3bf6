#include "perf/bench/harness/redis_benchmark.h"

#include <cmath>
#include <cstdlib>
#include <sstream>

#include "perf/bench/harness/child.h"

namespace annulus::bench {

/// "SET","32154.34","1.075","0.216","0.831","1.423","5.447","35.263": rate, then average, least,
/// p50, p95, p99 and longest latency in milliseconds.
annulus::Result<RedisTests> parse_redis_benchmark(const std::string& text) {
  RedisTests tests;
  std::istringstream lines(text);
  for (std::string line; std::getline(lines, line);) {
    std::erase(line, '"');
    std::istringstream cells(line);
    std::vector<std::string> row;
    for (std::string cell; std::getline(cells, cell, ',');) row.push_back(cell);
    if (row.size() != 8 || row[0] == "test") continue;
    // The list that the LRANGE tests read is filled by a second LPUSH test.
    row[0] = row[0].substr(0, row[0].find(' '));
    if (tests.contains(row[0])) continue;
    const auto number = [&](std::size_t i) { return std::strtod(row[i].c_str(), nullptr); };
    if (!std::isfinite(number(1))) {
      return Error{"redis-benchmark could not time its test " + row[0] +
                   ", which took less than a millisecond; choose a longer run (see --help)"};
    }
    tests[row[0]] = {number(1), number(4) * 1e3, number(6) * 1e3};
  }
  if (!tests.empty()) return tests;
  return Error{"redis-benchmark printed no figures: " + text};
}

annulus::Result<RedisTests> run_redis_benchmark(const std::string& port,
                                                std::vector<std::string> options,
                                                int timeout_seconds) {
  options.insert(options.begin(),
                 {"redis-benchmark", "-h", "127.0.0.1", "-p", port, "-c", "50", "--csv"});
  const auto output = Child(std::move(options)).finish(timeout_seconds);
  if (!output) return output.error();
  return parse_redis_benchmark(*output);
}

}  // namespace annulus::bench
