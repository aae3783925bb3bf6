// `annulus backup`: copies the state of a running cluster into a directory, or verifies such a
// copy.
#pragma once

#include <string>

#include "recovery/backup/backup.h"

namespace CLI {
class App;
}

namespace annulus::tools {

/// Adds the subcommand; `status` becomes the process's exit status when it ran.
void add_backup_command(CLI::App& app, int& status, const std::string& release);

/// Verifies the backup with a progress bar, and prints what it is of.
Status verify_and_describe(const recovery::Backup& backup);

}  // namespace annulus::tools
