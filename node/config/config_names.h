// A table without a `name` is named after its position, as in "replica2", so deleting a table would
// rename those after it. The commands that take a member out write the names into the file first.
#pragma once

#include <cstddef>
#include <string>

#include "dataplane/result.h"

namespace annulus::tools {

/// Adds a `name` line to each table of a node or server that has none, and changes nothing else.
/// Returns how many lines it added. If it fails, the file is as it was.
Result<std::size_t> write_default_names(const std::string& path);

}  // namespace annulus::tools
