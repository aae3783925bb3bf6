#include "node/entities/entity_tick_reader.h"

#include <algorithm>
#include <utility>

#include "services/entity/entity_protocol.h"
#include "services/kv/kv_key_space.h"
#include "statemachine/batch/timer_flags.h"
#include "statemachine/owned_service.h"

namespace annulus::tools {

std::vector<std::uint8_t> entity_service_ids(
    std::span<const std::unique_ptr<statemachine::Service>> services) {
  std::vector<std::uint8_t> ids;
  for (std::size_t id = 1; id < services.size(); ++id) {
    auto* const owned = services[id] == nullptr ? nullptr : services[id]->owned();
    if (owned == nullptr || owned->entity_counters() == nullptr) continue;
    ids.push_back(static_cast<std::uint8_t>(id));
  }
  return ids;
}

EntityTickReader::EntityTickReader(std::vector<std::uint8_t> services)
    : services_(std::move(services)) {}

std::int64_t EntityTickReader::tick_ms(std::span<const std::byte> value, std::size_t clock) {
  std::uint64_t latest_ms = 0;
  for (const statemachine::Command& command : scanner_.commands_of(value)) {
    if (command.header->service != services_[clock] ||
        !statemachine::is_tick_flag(command.header->flags)) {
      continue;
    }
    const auto* const request =
        statemachine::entity::parse_request(statemachine::kv::as_text(command.body));
    if (request == nullptr || request->kind != statemachine::entity::RequestKind::kTick) continue;
    latest_ms = std::max(latest_ms, request->number.get());
  }
  return static_cast<std::int64_t>(latest_ms);
}

bool EntityTickReader::reads_clock(std::span<const std::byte> value, std::size_t clock) {
  return std::ranges::any_of(
      scanner_.commands_of(value), [&](const statemachine::Command& command) {
        return statemachine::BatchScanner::may_use(command, services_[clock]) &&
               !statemachine::is_tick_flag(command.header->flags);
      });
}

}  // namespace annulus::tools
