// Turns the answers of a program's own services into Redis replies.
#pragma once

#include <string>
#include <string_view>

#include "statemachine/batch.h"

namespace annulus::proxy {

/// Returns the error for a call whose status is not kOk. `reply` is the service's explanation.
std::string service_error(statemachine::CommandStatus status, std::string_view reply);

/// Returns the reply to SERVICE.EVENTS, which is the same in RESP2 and RESP3.
std::string events_reply(statemachine::CommandStatus status, std::string_view reply);

}  // namespace annulus::proxy
