// Makes an EntityService into a service that replicas can execute, store and split. Its commands
// are in entity_protocol.h. Its state lies in a key-value store of its own, which no Redis command
// can reach.
#pragma once

#include <cstdint>
#include <memory>
#include <string>

#include "statemachine/owned_service.h"

namespace annulus::statemachine {

class EntityService;

std::unique_ptr<OwnedService> make_entity_engine(std::string name, std::uint8_t id,
                                                 std::shared_ptr<const EntityService> service,
                                                 std::uint64_t memory_bytes);

}  // namespace annulus::statemachine
