cli11 = dependency('CLI11')
json = dependency('nlohmann_json')
ncurses = dependency('ncurses')

# The command line: a subcommand a file, and what these share.
tools_parts = []
foreach name, sources : {
  'configuration': files(
    'cli/config/config_here.cc',
    'cli/config/config_command.cc',
    'cli/command_line.cc',
    'cli/cluster/cluster_command.cc',
    'cli/cluster/cluster_report.cc',
    'cli/cluster/cluster_report_text.cc',
    'cli/cluster/cluster_wait.cc',
    'cli/demo/demo_command.cc',
    'cli/cluster/member_changes.cc',
    'cli/telemetry/heap_statistics.cc',
    'cli/node/members_answer.cc',
    'cli/telemetry/metrics.cc',
    'cli/cluster/merge_plan.cc',
    'cli/cluster/move_command.cc',
    'cli/dev/process_cluster.cc',
    'cli/cluster/upgrade_command.cc',
  ),
  'backup': files(
    'cli/backup/backup_attempt.cc',
    'cli/backup/backup_command.cc',
    'cli/backup/backup_sources.cc',
    'cli/backup/frame_tunnel.cc',
    'cli/backup/progress_bar.cc',
    'cli/backup/repartition.cc',
    'cli/backup/restore_command.cc',
    'cli/backup/same_history.cc',
    'cli/backup/source_link.cc',
    'cli/backup/verification.cc',
    'cli/migrate/migrate_commands.cc',
  ),
  'migrate': files(
    'cli/migrate/key_uploader.cc',
    'cli/migrate/piece_cutter.cc',
    'cli/migrate/piece_joiner.cc',
    'cli/migrate/piece_source.cc',
    'cli/migrate/rdb_export.cc',
    'cli/migrate/rdb_file.cc',
    'cli/migrate/rdb_import.cc',
    'cli/migrate/redis_port.cc',
    'cli/migrate/server_connection.cc',
    'cli/migrate/snapshot_writer.cc',
    'cli/migrate/undo_file.cc',
  ),
  'development': files(
    'cli/dev/dev.cc',
    'cli/doctor/doctor_command.cc',
    'cli/doctor/dpdk_drivers.cc',
    'cli/doctor/machine.cc',
    'cli/doctor/multicast.cc',
    'cli/doctor/nodes.cc',
    'cli/doctor/pci_port.cc',
    'cli/hub/hub.cc',
    'cli/hub/hub_control.cc',
    'cli/inspect/inspect_checkpoint.cc',
    'cli/inspect/inspect_command.cc',
    'cli/node/node_faults.cc',
    'cli/node/node_status.cc',
    'cli/dev/process_family.cc',
  ),
  'recover': files(
    'cli/recover/log_writer.cc',
    'cli/recover/recover_command.cc',
    'cli/recover/recovery_plan.cc',
    'cli/recover/stopped_checkpoint.cc',
    'cli/recover/stopped_log.cc',
    'cli/recover/survivors.cc',
  ),
  'server': files(
    'cli/cluster/cluster_answers.cc',
    'cli/node/node_command.cc',
    'cli/node/node_members.cc',
    'cli/node/node_peers.cc',
    'cli/node/node_runner.cc',
    'cli/node/node_start.cc',
    'cli/cluster/order_probe.cc',
    'cli/node/predecessor.cc',
    'cli/node/server_process.cc',
    'cli/cluster/survey.cc',
    'cli/cluster/survey_relay.cc',
  ),
  'nodes': files(
    'cli/dev/dev_directory.cc',
    'cli/telemetry/http_exchange.cc',
    'cli/process/log_channel.cc',
    'cli/keygen/keygen_command.cc',
    'cli/telemetry/metrics_ports.cc',
    'cli/process/process_log.cc',
    'cli/demo/pipelined_load.cc',
    'cli/demo/redis_link.cc',
    'cli/telemetry/request_guard.cc',
    'cli/telemetry/request_proof.cc',
    'cli/bench/sample_command.cc',
    'cli/process/signals.cc',
    'cli/process/sockets.cc',
    'cli/node/state_answer.cc',
    'cli/telemetry/telemetry.cc',
    'cli/top/bottleneck.cc',
    'cli/top/top.cc',
  ),
}
  tools_parts += static_library(name, sources, dependencies: [cli11, json, ncurses],
                                kwargs: here + {'override_options': together + talking})
endforeach
tools = static_library('tools', files('cli/dev/local_servers.cc', 'cli/demo/traffic.cc'), link_whole: tools_parts,
                       link_with: remote, dependencies: ncurses, kwargs: here)

# annulus::main(): what a program with services of its own links.
program = static_library('program', files('cli/program.cc'), version, link_with: tools,
                         dependencies: cli11, cpp_args: release, kwargs: here)

# Names under which programs know the headers of node/.
public_headers += {'tools': files(
  'cluster.h',
  'config.h',
  'gate.h',
  'remote_cluster.h',
  'services.h',
)}

unit_tests += {
  'recovery_plan': [files('cli/recover/recovery_plan_test.cc'), [tools]],
  'tools': [files(
      'cli/config/config_test.cc',
      'cli/doctor/machine_test.cc',
      'cli/doctor/pci_port_test.cc',
      'cli/node/replay_watch_test.cc',
      'cli/telemetry/request_guard_test.cc',
      'cli/telemetry/telemetry_test.cc',
      'cli/top/bottleneck_test.cc',
      'cli/top/top_test.cc',
    ), [tools]],
}
