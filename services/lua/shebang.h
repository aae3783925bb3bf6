// The first line of a script, such as `#!lua flags=no-writes`, which proxies read too, and that of
// a library, such as `#!lua name=queues`.
#pragma once

#include <cstddef>
#include <string>
#include <string_view>

#include "services/redis/command.h"

namespace annulus::statemachine::kv::redis::lua {

struct Shebang {
  /// Without the line end, which stays in the source so that line numbers hold. 0 if there is none.
  std::size_t bytes = 0;
  bool no_writes = false;
  bool allow_oom = false;
  /// The script touches only the keys that it is given, so it can run beside other commands.
  bool declared_keys = false;
  /// Only a library has one.
  std::string name;
  /// The error reply, if the line is wrong.
  std::string error;
};

// Words may be quoted from level 4 on.
Shebang parse_shebang(std::string_view script, Rules rules = {});
Shebang parse_library_shebang(std::string_view library, Rules rules = {});

/// Returns the error reply if a library or a function cannot have this name, or else nothing.
std::string_view name_error(std::string_view name);

}  // namespace annulus::statemachine::kv::redis::lua
