// What lies in a replica's checkpoint file; see inspect_command.cc.
#pragma once

#include <nlohmann/json_fwd.hpp>
#include <string>

#include "dataplane/result.h"

namespace annulus::tools {

/// `path`: the file, or the directory it is in. "usable": a replica can start from it.
Result<nlohmann::json> inspect_checkpoint(const std::string& path);
void print_checkpoint(const nlohmann::json& found);

}  // namespace annulus::tools
