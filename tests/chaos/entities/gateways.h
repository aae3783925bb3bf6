// The gateways of a chaos run, which send their orders to the journal. They run in this process,
// and one dies by losing its client, with all that it has in flight.
#pragma once

#include <deque>

#include "node/assembly/transports.h"
#include "tests/support/gateway.h"

namespace annulus::chaos {

class Gateways {
 public:
  static constexpr std::uint32_t kTransports = 2 * tests::GatewayLedger::kGateways;

  Gateways(const tools::Config& config, tools::Transports transports, std::uint64_t seed);

  void poll();
  tests::GatewayLedger& ledger() { return ledger_; }

 private:
  const tools::Config config_;
  const consensus::Configuration ring_;
  const tools::Transports transports_;
  dataplane::TscClock clock_;
  tests::GatewayLedger ledger_;
  std::deque<tests::Gateway> gateways_;
};

}  // namespace annulus::chaos
