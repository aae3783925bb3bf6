#include "tests/sim/cluster/gateways.h"

#include "services/entity/entity_engine.h"
#include "statemachine/entity_service.h"

namespace annulus::sim {
namespace {

/// It executes the commands of GatewayLedger::command_for(). Its events are padded, so that they
/// take most of its memory.
class OrderService final : public statemachine::EntityService {
 public:
  Target target(std::string_view command) const override {
    return Target::write(command.substr(command.rfind(' ') + 1));
  }
  Reply execute(Context& entity, std::string_view command) const override {
    command.remove_prefix(command.find(' ') + 1);
    entity.keep_events(tests::GatewayLedger::kEventsKept);
    entity.emit(std::string(command.substr(0, command.find(' '))) + std::string(500, ' '));
    return "";
  }
};

statemachine::ClientOptions gateway_client_options(const ClusterPlan& plan) {
  statemachine::ClientOptions options;
  options.cluster = kCluster;
  options.value_bytes_max = plan.value_bytes_max;
  options.batch_bytes = plan.value_bytes_max / 2;
  options.buffer_bytes = 16U << 20U;
  options.retransmit_after = 2 * kMillisecond;
  options.reads = plan.reads;
  options.compress_from = plan.compress_from;
  options.admits_by_cost = plan.has_costs;
  options.session_window_max = 32;
  options.map = plan.make_map();
  options.routing = plan.make_routing();
  return options;
}

}  // namespace

std::unique_ptr<statemachine::OwnedService> make_order_service(std::uint64_t limit_bytes) {
  return statemachine::make_entity_engine("orders", kOrderService, std::make_shared<OrderService>(),
                                          limit_bytes);
}

Gateways::Gateways(World& world, const ClusterPlan& plan, Hosts& hosts)
    : world_(world), node_(hosts.layout().nodes + 3) {
  Rng rng = hosts.rng().fork();
  for (std::uint32_t index = 0; index < tests::GatewayLedger::kGateways; ++index) {
    std::array<dataplane::Transport*, 2> own{};
    for (std::uint32_t i = 0; i < own.size(); ++i) {
      const Endpoint endpoint = endpoint_of(MachineKind::kClient, 110 + 2 * index + i);
      own[i] = transports_.emplace_back(hosts.attach(endpoint, 1'024)).get();
    }
    tests::Gateway& gateway = gateways_.emplace_back(
        tests::GatewayOptions{.index = index,
                              .service = kOrderService,
                              .order_gap_max = 2 * kMillisecond,
                              .life_max = pick(rng, {30, 60, 150}) * kMillisecond,
                              .client = [&plan] { return gateway_client_options(plan); }},
        hosts.machines().bootstrap(), own, ledger_, rng.fork());
    for (const auto& transport : std::span(transports_).last(own.size())) {
      world.add_stage(&ends_.emplace_back(gateway, ledger_, world.failure()), node_,
                      transport->index());
    }
  }
}

void Gateways::end() {
  ledger_.is_ending = true;
  world_.wake(node_);
}

dataplane::PollResult Gateways::End::poll(Nanos now, std::uint32_t budget) {
  const dataplane::PollResult result = gateway_.poll(now, budget);
  if (!ledger_.failure.empty()) failure_.set(ledger_.failure);
  return result;
}

}  // namespace annulus::sim
