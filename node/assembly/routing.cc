#include "node/assembly/routing.h"

#include <algorithm>
#include <string_view>
#include <utility>

#include "node/assembly/guards/guarded_service.h"

namespace annulus::tools {
namespace {

using statemachine::RoutingServices;

/// It stores nothing, but a service may refuse to be made without memory.
constexpr std::uint64_t kRoutingMemoryBytes = 1U << 20U;

/// Appends the next service, or null if `maker` is null.
void add_routing_service(RoutingServices& routing, const ServiceMaker* maker,
                         const ClusterConfig& cluster) {
  routing.hash_tags = cluster.has_tags_without_partitions();
  const ServiceSetup setup{static_cast<std::uint8_t>(routing.by_id.size()), kRoutingMemoryBytes};
  auto& service = routing.by_id.emplace_back(maker == nullptr ? nullptr : maker->make(setup));
  // A command on which route() throws is left to the replicas, which answer it.
  if (service != nullptr && !maker->redis)
    service = guard_service(std::move(service), maker->name, {});
  if (service == nullptr || service->owned() == nullptr) return;
  if (routing.hash_tags) service->owned()->use_hash_tags();
  // A divided service may route otherwise, as the key-value store does by hash tags.
  if (cluster.partitions > 1) service->owned()->hold({0, service->key_classes() - 1});
}

const ServiceMaker* routing_maker(const std::vector<ServiceMaker>& makers, std::string_view name) {
  const auto found = std::ranges::find_if(makers, [name](const ServiceMaker& maker) {
    return maker.name == name && maker.routes_in_clients;
  });
  return found == makers.end() ? nullptr : &*found;
}

}  // namespace

std::shared_ptr<const RoutingServices> make_routing(const ClusterConfig& cluster) {
  auto routing = std::make_shared<RoutingServices>();
  routing->by_id.emplace_back();
  for (const ServiceConfig& service : cluster.services) {
    add_routing_service(*routing, routing_maker(offered_services(), service.name), cluster);
  }
  return routing;
}

/// A program may give its own service any name, but only the library's have a MemoryLimit.
std::shared_ptr<const RoutingServices> routing_like(const Services& services,
                                                    const ClusterConfig& cluster) {
  const std::vector<ServiceMaker> built_in{kv_service(), btree_service()};
  auto routing = std::make_shared<RoutingServices>();
  for (const auto& service : services) {
    const bool is_built_in =
        service != nullptr && service->memory_limit() != nullptr &&
        (service->owned() == nullptr || service->owned()->entity_counters() == nullptr);
    add_routing_service(*routing, is_built_in ? routing_maker(built_in, service->name()) : nullptr,
                        cluster);
  }
  return routing;
}

}  // namespace annulus::tools
