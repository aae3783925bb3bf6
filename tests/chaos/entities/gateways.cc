#include "tests/chaos/entities/gateways.h"

#include <utility>

#include "node/assembly/node.h"
#include "tests/chaos/codec.h"

namespace annulus::chaos {

Gateways::Gateways(const tools::Config& config, tools::Transports transports, std::uint64_t seed)
    : config_(config),
      ring_(tools::ring_configuration(config.cluster)),
      transports_(std::move(transports)) {
  CHECK(transports_.size() == kTransports);
  sim::Rng rng(seed);
  for (std::size_t index = 0; index < tests::GatewayLedger::kGateways; ++index) {
    const tests::GatewayOptions options{
        .index = static_cast<std::uint32_t>(index),
        .service = tools::service_id(config_.cluster.services, kJournal),
        .order_gap_max = 100 * kMillisecond,
        .life_max = 2 * kSecond,
        .client = [this] { return tools::client_options(config_.cluster, config_.process); }};
    const std::array own{transports_[2 * index].get(), transports_[2 * index + 1].get()};
    gateways_.emplace_back(options, ring_, own, ledger_, rng.fork());
  }
}

void Gateways::poll() {
  for (tests::Gateway& gateway : gateways_) {
    for (int turn = 0; turn < 16 && gateway.poll(clock_.now(), 64).work != 0;) ++turn;
  }
}

}  // namespace annulus::chaos
