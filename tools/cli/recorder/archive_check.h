// `annulus backup verify` for the directory of a continuous backup.
#pragma once

#include <string>

#include "dataplane/result.h"

namespace annulus::tools {

/// Reads all that a restore can need, and prints the periods that can be restored. Fails if a file
/// is damaged or missing, but not for a gap that the recorder has reported.
Status verify_archive(const std::string& directory);

}  // namespace annulus::tools
