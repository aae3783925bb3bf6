// The name by which errors tell a person what to type.
#pragma once

#include <string>

namespace annulus::tools {

/// What the program was started as, in its messages: "annulus", unless name_program() was called.
const std::string& program_name();
void name_program(const std::string& path);

}  // namespace annulus::tools
