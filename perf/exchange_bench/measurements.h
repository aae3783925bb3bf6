// The measurements of the exchange example that perf/exchange.py asks for. Each prints lines of a
// name and a number, and fails if a command had an unexpected result.
#pragma once

#include <cstdint>
#include <string>

#include "dataplane/result.h"

namespace annulus::perf {

constexpr std::uint8_t kExchangeId = 1;
constexpr std::uint8_t kStoreId = 2;
constexpr std::uint32_t kExchangeMemoryMb = 2'048;

struct ExchangeRun {
  std::string directory;
  std::uint64_t resting = 0;  // orders in the books before the measurement
  std::uint64_t measured = 0;
  std::uint32_t workers = 1;
  bool memif = false;
};

/// Times the engine of one worker, and the same book on std::map.
Status compare_with_plain_book(const ExchangeRun& run);
/// Times orders and native updates on the reference cluster.
Status compare_with_updates(const ExchangeRun& run);
/// Makes callgrind write one dump for each turn of a worker.
Status count_turns(const ExchangeRun& run);
/// Restarts a cluster, and sees how much it has loaded when it answers an order.
Status time_restart(const ExchangeRun& run);

}  // namespace annulus::perf
