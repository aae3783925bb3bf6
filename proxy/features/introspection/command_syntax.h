// The arguments of each command, written as one line. COMMAND DOCS, the key specifications of
// COMMAND INFO, and HELP all derive from it.
#pragma once

#include <string_view>

#include "proxy/protocol/commands/command_table.h"

namespace annulus::proxy {

/// Returns what follows the command's name, which may be nothing. A word in lower case stands for a
/// value, and any other for itself. Brackets enclose what is optional, parentheses a group, "|"
/// separates alternatives, and "..." follows what may be repeated.
std::string_view syntax_of(const CommandInfo& command);

/// Returns the type, as COMMAND DOCS names it, of a value that has this name in a syntax.
std::string_view type_of_value(std::string_view name);

}  // namespace annulus::proxy
