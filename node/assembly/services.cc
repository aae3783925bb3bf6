#include "node/services.h"

#include <algorithm>
#include <cctype>
#include <chrono>

#include "node/assembly/build_record.h"
#include "node/assembly/guards/guarded_service.h"
#include "node/assembly/version_support.h"
#include "node/config.h"
#include "services/btree/btree.h"
#include "services/btree/btree_classes.h"
#include "services/entity/entity_engine.h"
#include "services/kv_service/kv_service.h"

namespace annulus::tools {
namespace {

struct Offer {
  std::vector<ServiceMaker> makers;
  std::vector<std::string> names;
};

Offer make_offer(std::vector<ServiceMaker> makers) {
  Offer offer{std::move(makers), {}};
  for (const ServiceMaker& maker : offer.makers) offer.names.push_back(maker.name);
  // Proxies keep their users and settings in "kv", so any program's file may list it. It is not
  // among the names, which a file without [[services]] stands for.
  if (std::ranges::count(offer.names, "kv") == 0) offer.makers.push_back(kv_service());
  return offer;
}

Offer& offer() {
  static Offer offer = make_offer({kv_service(), btree_service()});
  return offer;
}

/// Of a service of others: Annulus's own are tested here.
std::unique_ptr<statemachine::Service> make_guarded(const ServiceMaker& maker,
                                                    const ServiceSetup& setup,
                                                    const std::vector<std::string>& skip) {
  const auto make = [make = maker.make, setup] { return make(setup); };
  return guard_service(make(), maker.name, skip, maker.redis ? MakeService() : make, maker.versions,
                       maker.redis);
}

std::uint64_t machine_time_ms() {
  const auto since_1970 = std::chrono::system_clock::now().time_since_epoch();
  return static_cast<std::uint64_t>(since_1970 / std::chrono::milliseconds(1));
}

Status check_name(const ServiceMaker& maker, const std::vector<ServiceMaker>& makers) {
  const std::string& name = maker.name;
  const auto plain = [](unsigned char c) { return std::isalnum(c) != 0 || c == '-' || c == '_'; };
  if (name.empty() || name.size() > 64 || !std::all_of(name.begin(), name.end(), plain)) {
    return Error{"'" + name +
                 "' cannot be the name of a service: use letters, digits, '-' and '_'"};
  }
  if (!maker.redis && (name == "kv" || name == "btree")) {
    return Error{"'" + name + "' is the name of a built-in service: give yours another name"};
  }
  const auto same = [&](const ServiceMaker& other) { return other.name == name; };
  if (std::count_if(makers.begin(), makers.end(), same) > 1) {
    return Error{"two services are called '" + name + "'"};
  }
  return {};
}

}  // namespace

ServiceMaker kv_service() {
  return {
      .name = "kv",
      .make =
          [](const ServiceSetup& setup) {
            return std::make_unique<statemachine::kv::KvService>(statemachine::kv::KvOptions{
                .service = setup.id, .limit_bytes = setup.memory_bytes, .clock = machine_time_ms});
          },
      .redis = true,
      .memory_decides_results = false,
      .routes_in_clients = true,
      .splits_online = true};
}

ServiceMaker btree_service() {
  return {.name = "btree",
          .make =
              [](const ServiceSetup& setup) {
                return std::make_unique<statemachine::btree::BtreeService>(
                    statemachine::btree::BtreeOptions{.service = setup.id,
                                                      .limit_bytes = setup.memory_bytes});
              },
          .class_at = statemachine::btree::class_of,
          .redis = true,
          .memory_decides_results = false,
          .routes_in_clients = true};
}

ServiceMaker entity_service(
    std::string name, std::function<std::shared_ptr<const statemachine::EntityService>()> make,
    ServiceVersions versions) {
  auto make_engine = [name, make = std::move(make)](const ServiceSetup& setup) {
    return statemachine::make_entity_engine(name, setup.id, make(), setup.memory_bytes);
  };
  return {.name = std::move(name),
          .make = std::move(make_engine),
          .memory_decides_results = false,
          .routes_in_clients = true,
          .versions = versions,
          .splits_online = true,
          .has_entities = true};
}

Status offer_services(std::vector<ServiceMaker> makers) {
  if (makers.empty()) return Error{"a program without services has nothing to replicate"};
  for (const ServiceMaker& maker : makers) {
    if (Status named = check_name(maker, makers); !named) return named;
    if (Status valid = check_versions(maker.name, maker.versions); !valid) return valid;
  }
  // DPDK's drivers load further libraries later. A server must have the id that its tools have.
  (void)own_build_id();
  offer() = make_offer(std::move(makers));
  return {};
}

const std::vector<ServiceMaker>& offered_services() { return offer().makers; }

bool offers_redis() {
  return std::ranges::any_of(service_names(),
                             [](const std::string& name) { return find_service(name)->redis; });
}

const ServiceMaker* find_service(const std::string& name) {
  const auto found = std::ranges::find(offered_services(), name, &ServiceMaker::name);
  return found == offered_services().end() ? nullptr : &*found;
}

bool has_ordered_keys(const std::string& name) {
  const ServiceMaker* const maker = find_service(name);
  return maker != nullptr && maker->class_at != nullptr;
}

bool memory_may_decide_results(const std::string& name) {
  const ServiceMaker* const maker = find_service(name);
  return maker != nullptr && maker->memory_decides_results;
}

const std::vector<std::string>& service_names() { return offer().names; }

ServiceFactory service_factory(const std::vector<ServiceConfig>& services) {
  return [services] {
    Services made(1);
    for (const ServiceConfig& config : services) {
      const ServiceSetup setup{static_cast<std::uint8_t>(made.size()),
                               std::uint64_t{config.memory_mb} << 20};
      if (const ServiceMaker* const maker = find_service(config.name)) {
        made.push_back(make_guarded(*maker, setup, config.skip));
      }
      CHECK(made.size() == setup.id + 1u);
    }
    return made;
  };
}

ServiceFactory services_of(std::vector<ServiceMaker> makers, std::uint64_t memory_bytes) {
  return [makers = std::move(makers), memory_bytes] {
    Services made(1);
    for (const ServiceMaker& maker : makers) {
      const ServiceSetup setup{static_cast<std::uint8_t>(made.size()), memory_bytes};
      made.push_back(make_guarded(maker, setup, {}));
    }
    return made;
  };
}

std::uint8_t service_id(const std::vector<ServiceConfig>& services, const std::string& name) {
  for (std::size_t i = 0; i < services.size(); ++i) {
    if (services[i].name == name) return static_cast<std::uint8_t>(i + 1);
  }
  return 0;
}

}  // namespace annulus::tools
