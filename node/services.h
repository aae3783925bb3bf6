// The services that a program has, and those of them that a configuration names, made from it. A
// program has the key-value store and the B-tree, unless annulus::main() is given others.
#pragma once

#include <concepts>
#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "dataplane/result.h"
#include "statemachine/service.h"
#include "statemachine/state_machine.h"

namespace annulus::statemachine {
class EntityService;
}

namespace annulus::tools {

struct ServiceConfig;

/// What a service is to know when a replica makes it.
struct ServiceSetup {
  std::uint8_t id = 0;             // what its commands carry, and its SegmentStore
  std::uint64_t memory_bytes = 0;  // state it may hold, as the configuration says
};

using statemachine::ServiceVersions;

/// A service that a program has, so that [[services]] may name it.
struct ServiceMaker {
  std::string name;  // letters, digits, '-' and '_'; "kv" and "btree" are taken
  /// For each replica that runs in this process, and to look at the first copy of its state.
  std::function<std::unique_ptr<statemachine::Service>(const ServiceSetup&)> make;
  /// The body of the number-th command that `bench workload` sends. None: it cannot be measured.
  std::function<std::vector<std::byte>(std::uint64_t number)> sample = {};
  /// The key class of a key, if the service is an OwnedService whose keys have an order, so that a
  /// configuration can say where partitions begin.
  std::uint32_t (*class_at)(std::uint64_t key) = nullptr;
  bool redis = false;  // proxies serve it: kv_service() and btree_service() alone
  /// False if the service never refuses a command, or executes it otherwise, because of
  /// ServiceSetup::memory_bytes. Only then may `memory_mb` change once there is data on disk.
  bool memory_decides_results = true;
  /// Clients make an instance of their own, and ask its route() for the key class of each command.
  /// That takes work off the one core of a replica that does not scale. Only for an OwnedService.
  bool routes_in_clients = false;
  ServiceVersions versions = {};
  /// A split divides it, also in a cluster that was founded with one partition. Its first
  /// OwnedService::hold() may then come while it has a state, and must leave every key in its
  /// class. Its clients need its code. Without this, the service stays with the first group.
  bool splits_online = false;
  /// It runs an EntityService. Only entity_service() sets this.
  bool has_entities = false;
  /// SERVICE.CALL and SERVICE.READ make its commands with quote_arguments(), so that
  /// unquote_arguments() gives it each argument whole. Otherwise they only put spaces between them.
  bool quotes_arguments = false;
};

/// Registers an EntityService that `make` constructs, for each replica and client in this process.
ServiceMaker entity_service(
    std::string name, std::function<std::shared_ptr<const statemachine::EntityService>()> make,
    ServiceVersions versions = {});
/// Registers an EntityService with a default constructor: `entity_service<Exchange>("exchange")`.
template <typename Logic>
ServiceMaker entity_service(std::string name, ServiceVersions versions = {}) {
  const auto make = [] { return std::make_shared<Logic>(); };
  return entity_service(std::move(name), make, versions);
}
/// Of a class that keeps its state in ordinary containers, made anew for each state it is to load.
template <std::derived_from<statemachine::StateMachine> Machine>
ServiceMaker state_machine(std::string name) {
  const auto make = [name](const ServiceSetup& setup) {
    return statemachine::make_service(
        name, setup.id, [] { return std::make_unique<Machine>(); }, setup.memory_bytes);
  };
  return {.name = std::move(name), .make = make, .memory_decides_results = false};
}
ServiceMaker kv_service();
ServiceMaker btree_service();

/// What this program has from now on. Before any thread runs; fails if a name cannot be one.
Status offer_services(std::vector<ServiceMaker> makers);
/// The services that [[services]] may name. The key-value store is always among them.
const std::vector<ServiceMaker>& offered_services();
/// Returns null if the program has no such service.
const ServiceMaker* find_service(const std::string& name);
/// Whether the program itself lists the key-value store or the B-tree.
bool offers_redis();

/// A replica's services by id; index 0 is the engine's own and null.
using Services = std::vector<std::unique_ptr<statemachine::Service>>;
/// Makes the services of one replica; called at each start of one.
using ServiceFactory = std::function<Services()>;

/// For a cluster within this process: the first of `makers` has id 1, and so on.
ServiceFactory services_of(std::vector<ServiceMaker> makers,
                           std::uint64_t memory_bytes = statemachine::kStateBytesMax);

/// Whether `partitions_begin` means something for a service of that name.
bool has_ordered_keys(const std::string& name);

/// Whether a service of that name may execute commands differently under another `memory_mb`.
bool memory_may_decide_results(const std::string& name);

/// The services that the program itself lists. A file without [[services]] runs these.
const std::vector<std::string>& service_names();

/// `services` name none but those.
ServiceFactory service_factory(const std::vector<ServiceConfig>& services);

/// The id that commands for the service `name` carry, or 0 when the cluster has none of it.
std::uint8_t service_id(const std::vector<ServiceConfig>& services, const std::string& name);

}  // namespace annulus::tools
