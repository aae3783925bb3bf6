// Asks the services which key classes a command touches. Clients use it to index their batches, and
// replicas to verify an index and to route what it does not declare. Each core has its own.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <vector>

#include "statemachine/batch/batch_index.h"
#include "statemachine/batch/command_sequence.h"
#include "statemachine/batch/index_weight.h"
#include "statemachine/owned_service.h"

namespace annulus::statemachine {

/// Instances of a cluster's services that a client only asks for routes. The commands of a null
/// service are routed by the replicas.
struct RoutingServices {
  std::vector<std::unique_ptr<Service>> by_id;
  bool hash_tags = false;  // OwnedService::use_hash_tags() was called on them.
};

/// The kind of a command of kSystemService; 0 if its body is empty.
inline SystemCommand system_kind(std::span<const std::byte> body) {
  return static_cast<SystemCommand>(body.empty() ? std::byte{0} : body[0]);
}
inline bool has_valid_flags(const CommandHeader& header) {
  return (header.flags & ~kReadOnly) == 0;
}

class Router {
 public:
  /// `services` are indexed by id and outlive the router. An atomic group with more than
  /// `parts_max` parts is malformed.
  explicit Router(std::span<Service* const> services, std::uint32_t parts_max = kAtomicPartsMax);

  bool knows(std::uint8_t service) const {
    return service < services_.size() && services_[service].service != nullptr;
  }
  /// Null for a service that does not tell its key classes apart. All its commands are in class 0.
  const OwnedService* owned(std::uint8_t service) const { return services_[service].owned; }

  /// Fills `routes` for commands of one known service.
  void route(std::uint8_t service, std::span<const Command> commands,
             std::span<Route> routes) const;
  Route route(const AtomicCommand& command) const;

  /// The sum of the growth of those parts that are for this service.
  std::uint64_t growth_of(std::span<const AtomicCommand> parts, std::uint8_t service) const;

  /// Whether a command with this route may declare its class in an index.
  bool is_declarable(std::uint8_t service, const Route& route, std::size_t body_bytes) const {
    const std::uint64_t ordinary = ordinary_growth(body_bytes);
    return route.first_class == route.last_class &&
           (route.growth <= ordinary ||
            route.growth <= ordinary + services_[service].growth_allowance);
  }
  /// Earlier levels also allow what is too much only because of its IndexWeight. A client need not
  /// know the level, because what the newest one allows is allowed at every other.
  bool is_declarable_under(Rules rules, const AtomicCommand& command, Route route) const {
    if (is_declarable(command.service, route, command.body.size())) [[likely]] {
      return true;
    }
    route.growth = growth_under(rules, command, route);
    return is_declarable(command.service, route, command.body.size());
  }
  /// The class that an atomic group may declare, if all its parts are in one. `has_outputs`
  /// is set if one of them may have outputs.
  std::optional<ClassId> declarable_class(std::span<const std::byte> group,
                                          bool* has_outputs = nullptr,
                                          Rules rules = {consensus::kNewestLevel});

  /// The commands that services execute for `command`: the parts of an atomic group, or else the
  /// command itself. Returns nothing if it is malformed. The result is valid until the next call.
  std::optional<std::span<const AtomicCommand>> parts_of(const AtomicCommand& command);

  /// Whether the footprint of a command of a known service has no write.
  bool only_reads(const AtomicCommand& command);

 private:
  struct Known {
    const Service* service = nullptr;
    const OwnedService* owned = nullptr;
    std::uint32_t last_class = 0;
    std::uint32_t growth_allowance = 0;
    const IndexWeight* index = nullptr;
  };

  std::uint32_t growth_under(Rules rules, const AtomicCommand& command, const Route& route) const;

  std::vector<Known> services_;
  std::uint32_t parts_max_;
  std::vector<AtomicCommand> parts_;
  Footprint footprint_;
};

}  // namespace annulus::statemachine
