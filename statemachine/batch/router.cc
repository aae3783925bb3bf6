#include "statemachine/batch/router.h"

#include <algorithm>

namespace annulus::statemachine {

Router::Router(std::span<Service* const> services, std::uint32_t parts_max)
    : services_(services.size()), parts_max_(std::min(parts_max, kAtomicPartsMax)), parts_(1) {
  for (std::size_t id = 0; id < services.size(); ++id) {
    Service* const service = services[id];
    if (service == nullptr) continue;
    CHECK(service->key_classes() <= kClassesMax);
    const OwnedService* const owned = service->owned();
    services_[id] = {service, owned, std::max(service->key_classes(), 1U) - 1,
                     owned != nullptr ? owned->growth_allowance() : 0, IndexWeight::of(service)};
  }
}

void Router::route(std::uint8_t service, std::span<const Command> commands,
                   std::span<Route> routes) const {
  const Known& known = services_[service];
  routes = routes.first(commands.size());
  if (known.owned == nullptr) return std::fill(routes.begin(), routes.end(), Route{});
  known.owned->route(commands, routes);
}

Route Router::route(const AtomicCommand& command) const {
  const Command bare{nullptr, command.body};
  Route result;
  route(command.service, {&bare, 1}, {&result, 1});
  result.last_class = std::min(result.last_class, services_[command.service].last_class);
  result.first_class = std::min(result.first_class, result.last_class);
  return result;
}

std::uint64_t Router::growth_of(std::span<const AtomicCommand> parts, std::uint8_t service) const {
  std::uint64_t growth = 0;
  for (const AtomicCommand& part : parts) {
    if (part.service == service) growth += route(part).growth;
  }
  return growth;
}

std::uint32_t Router::growth_under(Rules rules, const AtomicCommand& command,
                                   const Route& route) const {
  const IndexWeight* const index = services_[command.service].index;
  if (index == nullptr || rules.weighs_expiry_index()) return route.growth;
  return route.growth - index->index_growth(command.body);
}

std::optional<ClassId> Router::declarable_class(std::span<const std::byte> group, bool* has_outputs,
                                                Rules rules) {
  const auto parts = parts_of({kSystemService, group});
  if (!parts) return {};
  std::optional<ClassId> common;
  std::uint64_t growth = 0;
  for (const AtomicCommand& part : *parts) {
    const Route its = route(part);
    const ClassId id = class_id(part.service, its.first_class);
    if (its.first_class != its.last_class || common.value_or(id) != id) return {};
    common = id;
    growth += growth_under(rules, part, its);
    if (has_outputs != nullptr) *has_outputs |= its.has_outputs;
  }
  return growth <= ordinary_growth(group.size()) ? common : std::nullopt;
}

std::optional<std::span<const AtomicCommand>> Router::parts_of(const AtomicCommand& command) {
  std::uint32_t count = 1;
  if (command.service != kSystemService) {
    parts_[0] = command;
  } else {
    const std::span<const std::byte> body = command.body;
    if (body.size() < sizeof(AtomicHead) || system_kind(body) != SystemCommand::kAtomic) return {};
    count = reinterpret_cast<const AtomicHead*>(body.data())->count;
    if (count > parts_max_ || count > body.size() / sizeof(AtomicPart)) return {};
    if (count > parts_.size()) parts_.resize(count);
    if (!parse_atomic(body, parts_, count)) return {};
  }
  const std::span<const AtomicCommand> parts(parts_.data(), count);
  for (const AtomicCommand& part : parts) {
    if (!knows(part.service)) return {};
  }
  return parts;
}

bool Router::only_reads(const AtomicCommand& command) {
  footprint_.clear();
  services_[command.service].service->footprint(command.body, footprint_);
  return std::ranges::none_of(footprint_.accesses(), &Access::write);
}

}  // namespace annulus::statemachine
