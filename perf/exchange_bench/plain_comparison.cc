// Executes the same orders on the exchange's engine and on a plain book, in alternating slices.
#include <cstdio>
#include <ctime>

#include "perf/exchange_bench/measurements.h"
#include "perf/exchange_bench/order_stream.h"
#include "services/entity/entity_engine.h"
#include "statemachine/service_harness.h"
#include "tests/support/plain_exchange.h"
#include "tools/example/exchange/exchange.h"

namespace annulus::perf {

Status compare_with_plain_book(const ExchangeRun& run) {
  constexpr std::size_t kSliceOrders = 10'000;
  const auto engine =
      statemachine::make_entity_engine("exchange", kExchangeId, std::make_shared<Exchange>(),
                                       std::uint64_t{kExchangeMemoryMb} << 20U);
  statemachine::ServiceHarness harness(statemachine::kReplyBytesLeast);
  PlainExchange plain;
  OrderStream stream(run.resting);
  std::vector<std::string> orders(kSliceOrders);
  double engine_seconds = 0;
  double plain_seconds = 0;
  std::uint64_t measured = 0;
  for (std::uint64_t done = 0; measured < run.measured; done += orders.size()) {
    for (std::string& order : orders) order = stream.next();
    const std::clock_t begin = std::clock();
    const std::vector<statemachine::Answer> answers = harness.run_owned(*engine, 0, orders);
    const std::clock_t middle = std::clock();
    for (std::size_t i = 0; i < orders.size(); ++i) {
      if (plain.execute(orders[i]) != answers[i].bytes)
        return Error{"the books differ at " + orders[i]};
    }
    if (done < run.resting) continue;
    engine_seconds += static_cast<double>(middle - begin) / CLOCKS_PER_SEC;
    plain_seconds += static_cast<double>(std::clock() - middle) / CLOCKS_PER_SEC;
    measured += orders.size();
  }
  std::printf("orders %.0f\nbaseline %.0f\n", static_cast<double>(measured) / engine_seconds,
              static_cast<double>(measured) / plain_seconds);
  return {};
}

}  // namespace annulus::perf
