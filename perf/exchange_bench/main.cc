// The program that perf/exchange.py runs. It is also the exchange's server, because the reference
// cluster starts its processes by executing it again.
#include "annulus/main.h"

#include <cstdio>
#include <cstdlib>
#include <map>

#include "perf/exchange_bench/measurements.h"
#include "tools/example/exchange/exchange.h"

namespace annulus::perf {
namespace {

int measure(const std::vector<std::string>& words) {
  const std::map<std::string, Status (*)(const ExchangeRun&)> parts{
      {"plain", compare_with_plain_book},
      {"cluster", compare_with_updates},
      {"turns", count_turns},
      {"restart", time_restart}};
  const auto number = [&](std::size_t index) {
    return static_cast<std::uint32_t>(std::strtoul(words[index].c_str(), nullptr, 10));
  };
  if (words.size() != 6 || !parts.contains(words[0]) || number(2) == 0 || number(3) == 0) {
    std::fputs("usage: exchange_driver measure PART DIRECTORY RESTING MEASURED WORKERS TRANSPORT\n",
               stderr);
    return 2;
  }
  const Status status =
      parts.at(words[0])({words[1], number(2), number(3), number(4), words[5] == "memif"});
  if (!status) std::fprintf(stderr, "error: %s\n", status.error().message.c_str());
  return status ? 0 : 1;
}

}  // namespace
}  // namespace annulus::perf

int main(int argc, char** argv) {
  return annulus::main(
      argc, argv, {annulus::entity_service<Exchange>("exchange"), annulus::kv_service()},
      {annulus::command("measure", "Run one measurement", annulus::perf::measure)});
}
