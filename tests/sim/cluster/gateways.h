// The gateways of a simulated cluster, and the entity service that takes their orders. They are
// judged by their own ledger (tests/support/gateway_ledger.h), and not by the clients' history.
#pragma once

#include <cstdint>
#include <deque>
#include <memory>
#include <vector>

#include "tests/sim/cluster/hosts.h"
#include "tests/support/gateway.h"

namespace annulus::sim {

class Gateways {
 public:
  /// They add themselves to the world. The arguments outlive them.
  Gateways(World& world, const ClusterPlan& plan, Hosts& hosts);

  /// They stop dying, and finish the orders that they have begun.
  void end();
  const tests::GatewayLedger& ledger() const { return ledger_; }

 private:
  /// The world gives a stage a turn for the frames of one end only, and a gateway has two.
  class End final : public dataplane::Stage {
   public:
    End(tests::Gateway& gateway, const tests::GatewayLedger& ledger, Failure& failure)
        : gateway_(gateway), ledger_(ledger), failure_(failure) {}
    dataplane::PollResult poll(Nanos now, std::uint32_t budget) override;
    const char* name() const override { return "gateway"; }

   private:
    tests::Gateway& gateway_;
    const tests::GatewayLedger& ledger_;
    Failure& failure_;
  };

  World& world_;
  const std::uint32_t node_;
  tests::GatewayLedger ledger_;
  std::vector<std::unique_ptr<NodeTransport>> transports_;
  std::deque<tests::Gateway> gateways_;
  std::deque<End> ends_;
};

}  // namespace annulus::sim
