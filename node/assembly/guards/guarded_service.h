// Stands between the engine and a service, and makes its calls through a CallGuard. It also has no
// state copied that would lack something. service_factory() wraps every service in this way.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "statemachine/service.h"

namespace annulus::tools {

using MakeService = std::function<std::unique_ptr<statemachine::Service>()>;

/// `service` as `name`, refusing the commands in `skip`. All replicas must be given the same.
/// `make` makes another one, into which the first copy of the state is put, to see that it is
/// whole. `versions` are those that the service is offered with. A read that throws is answered
/// with an error, unless the service is built in.
std::unique_ptr<statemachine::Service> guard_service(
    std::unique_ptr<statemachine::Service> service, const std::string& name,
    std::vector<std::string> skip, MakeService make = {},
    const statemachine::ServiceVersions& versions = {}, bool is_built_in = false);

}  // namespace annulus::tools
