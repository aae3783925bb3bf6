// FUNCTION DUMP and FUNCTION RESTORE. As in Redis, a payload has the code of each library as an RDB
// file would, and then the footer of DUMP.
#pragma once

#include <string>
#include <string_view>

#include "services/redis/call.h"

namespace annulus::statemachine::kv::redis::lua {

void dump_functions(Call& call);
/// Executes kRestoreFunctionsCommand. It stores all libraries of the payload, or changes nothing.
void restore_functions(Call& call);
/// Gives the answer of earlier releases to both commands.
void refuse_function_payload(Call& call);
/// Returns the error for a subcommand of FUNCTION that has too many arguments.
std::string function_arity_error(std::string_view subcommand);

}  // namespace annulus::statemachine::kv::redis::lua
