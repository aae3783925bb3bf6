// A program with services of one's own that is all that `annulus` is for its services: nodes,
// clusters for trying things out, configuration, members, counters.
//
//   int main(int argc, char** argv) {
//     return annulus::main(argc, argv, {annulus::entity_service<Seats>("seats")});
//   }
//
// That registers an EntityService. Use state_machine<Seats>("seats") for a StateMachine, and this
// for a Service:
//
//   {{"counter", [](const annulus::ServiceSetup& setup) {
//       return std::make_unique<Counter>(setup);
//     }}}
//
// The configuration says [[services]] name = "seats". kv_service() and btree_service() may stand
// in the list, too: with them, there are proxies for Redis clients.
#pragma once

#include "annulus/service.h"
#include "node/services.h"

namespace CLI {
class App;
}

namespace annulus {

using tools::btree_service;
using tools::entity_service;
using tools::kv_service;
using tools::ServiceMaker;
using tools::ServiceSetup;
using tools::state_machine;

/// Adds a subcommand to the program's, which are made with CLI11. What it leaves in `status` is the
/// exit status of the process.
using AddCommand = std::function<void(CLI::App& app, int& status)>;
/// One that gets all its arguments as they are.
AddCommand command(std::string name, std::string summary,
                   std::function<int(const std::vector<std::string>& arguments)> run);

/// Does what the command line says with the program's services, and returns the exit status of the
/// process. Called once, from main(), before there are threads.
int main(int argc, char** argv, std::vector<ServiceMaker> services,
         const std::vector<AddCommand>& more = {});

}  // namespace annulus
