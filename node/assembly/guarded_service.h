// Stands between the engine and a service of others: says which command ended the process, if one
// does, refuses those that are to be passed over, and has no state copied that would lack
// something. Made by service_factory().
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "dataplane/result.h"
#include "statemachine/service.h"

namespace annulus::tools {

/// A command, as messages and `skip` in [[services]] name it: "81:17" is the 17th of session 81.
/// One that was sent in pieces, or within an atomic group, has no such name: "body:" and the hash
/// of its bytes stand for every such command with these.
std::string command_name(const statemachine::Command& command);
Status check_command_name(const std::string& name);

/// For the handler of a fatal signal: prints the command that this thread is executing, if any. The
/// library installs no handler, because signals belong to the program; annulus::main() does.
void report_running_command(int signal);

using MakeService = std::function<std::unique_ptr<statemachine::Service>()>;

/// `service` as `name`, refusing the commands in `skip`. All replicas must be given the same.
/// `make` makes another one, into which the first copy of the state is put, to see that it is
/// whole. `versions` are those that the service is offered with.
std::unique_ptr<statemachine::Service> guard_service(
    std::unique_ptr<statemachine::Service> service, const std::string& name,
    std::vector<std::string> skip, MakeService make = {},
    const statemachine::ServiceVersions& versions = {});

}  // namespace annulus::tools
