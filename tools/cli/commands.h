// The subcommands of the program, each of which has its own folder.
// Each add_ function adds its subcommand; `status` becomes the exit status when that has run.
#pragma once

#include <string>

#include "node/server/process/exit_status.h"

namespace CLI {
class App;
}

namespace annulus::doctor {
void add_doctor_command(CLI::App& app, int& status);
}

namespace annulus::tools {

void add_backup_command(CLI::App& app, int& status, const std::string& release);
void add_cluster_command(CLI::App& app, int& status);
void add_config_command(CLI::App& app, int& status);
void add_demo_command(CLI::App& app, int& status);
void add_dev_command(CLI::App& app, int& status);
void add_hub_command(CLI::App& app, int& status);
void add_init_command(CLI::App& app, int& status);
void add_inspect_command(CLI::App& app, int& status);
void add_keygen_command(CLI::App& app, int& status);
/// Adds `import` and `export`.
void add_migrate_commands(CLI::App& app, int& status);
/// Adds `node` and `proxy`.
void add_node_commands(CLI::App& app, int& status);
void add_prepare_command(CLI::App& app, int& status);
void add_reset_command(CLI::App& app, int& status);
void add_restore_command(CLI::App& app, int& status);
/// Adds `bench`, unless the program has one. It has `workload` if a service has sample commands.
void add_sample_command(CLI::App& app, int& status);
void add_top_command(CLI::App& app, int& status);
void add_trace_command(CLI::App& app, int& status);

// These are subcommands of `cluster`.
void add_merge_command(CLI::App& cluster, int& status);
void add_move_command(CLI::App& cluster, int& status);
void add_promote_command(CLI::App& cluster, int& status);
void add_recover_command(CLI::App& cluster, int& status);
void add_split_command(CLI::App& cluster, int& status);
void add_upgrade_command(CLI::App& cluster, int& status);
void add_wait_command(CLI::App& cluster, int& status);

}  // namespace annulus::tools
