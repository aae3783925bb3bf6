cli11 = dependency('CLI11')
json = dependency('nlohmann_json')
ncurses = dependency('ncurses')

# The command line: a subcommand a file, and what these share.
tools_parts = []
foreach name, sources : {
  'configuration': files(
    'config_here.cc',
    'config_command.cc',
    'command_line.cc',
    'cluster_command.cc',
    'cluster_report.cc',
    'cluster_report_text.cc',
    'cluster_wait.cc',
    'demo_command.cc',
    'member_changes.cc',
    'heap_statistics.cc',
    'members_answer.cc',
    'metrics.cc',
    'merge_plan.cc',
    'move_command.cc',
    'process_cluster.cc',
    'upgrade_command.cc',
  ),
  'backup': files(
    'backup/backup_attempt.cc',
    'backup/backup_command.cc',
    'backup/backup_sources.cc',
    'backup/frame_tunnel.cc',
    'backup/progress_bar.cc',
    'backup/repartition.cc',
    'backup/restore_command.cc',
    'backup/same_history.cc',
    'backup/source_link.cc',
    'migrate/migrate_commands.cc',
  ),
  'migrate': files(
    'migrate/key_uploader.cc',
    'migrate/piece_cutter.cc',
    'migrate/piece_joiner.cc',
    'migrate/piece_source.cc',
    'migrate/rdb_export.cc',
    'migrate/rdb_file.cc',
    'migrate/rdb_import.cc',
    'migrate/redis_port.cc',
    'migrate/server_connection.cc',
    'migrate/snapshot_writer.cc',
    'migrate/undo_file.cc',
  ),
  'development': files(
    'dev.cc',
    'dev_processes.cc',
    'doctor/doctor_command.cc',
    'doctor/dpdk_drivers.cc',
    'doctor/machine.cc',
    'doctor/multicast.cc',
    'doctor/nodes.cc',
    'doctor/pci_port.cc',
    'hub.cc',
    'hub_control.cc',
    'inspect_checkpoint.cc',
    'inspect_command.cc',
    'node_faults.cc',
    'node_status.cc',
    'process_family.cc',
  ),
  'recover': files(
    'recover/log_writer.cc',
    'recover/recover_command.cc',
    'recover/recovery_plan.cc',
    'recover/stopped_checkpoint.cc',
    'recover/stopped_log.cc',
    'recover/survivors.cc',
  ),
  'server': files(
    'cluster_answers.cc',
    'node_command.cc',
    'node_members.cc',
    'node_peers.cc',
    'node_runner.cc',
    'node_start.cc',
    'order_probe.cc',
    'predecessor.cc',
    'server_process.cc',
    'survey.cc',
    'survey_relay.cc',
  ),
  'nodes': files(
    'dev_directory.cc',
    'http_exchange.cc',
    'log_channel.cc',
    'keygen_command.cc',
    'metrics_ports.cc',
    'metrics_server.cc',
    'process_log.cc',
    'redis_link.cc',
    'request_guard.cc',
    'request_proof.cc',
    'sample_command.cc',
    'signals.cc',
    'state_answer.cc',
    'telemetry.cc',
    'top.cc',
  ),
}
  tools_parts += static_library(name, sources, dependencies: [cli11, json, ncurses],
                                kwargs: here + {'override_options': together + talking})
endforeach
tools = static_library('tools', files('local_servers.cc', 'traffic.cc'), link_whole: tools_parts,
                       link_with: remote, dependencies: ncurses, kwargs: here)

# annulus::main(): what a program with services of its own links.
program = static_library('program', files('program.cc'), version, link_with: tools,
                         dependencies: cli11, kwargs: here + {
                           'cpp_args': '-DANNULUS_RELEASE="' + meson.project_version() + '"'})

# Names under which programs know the headers of node/.
public_headers += {'tools': files(
  'cluster.h',
  'config.h',
  'gate.h',
  'remote_cluster.h',
  'services.h',
)}

unit_tests += {
  'recovery_plan': [files('recover/recovery_plan_test.cc'), [tools]],
  'tools': [files(
      'config_test.cc',
      'doctor/machine_test.cc',
      'doctor/pci_port_test.cc',
      'request_guard_test.cc',
      'telemetry_test.cc',
      'top_test.cc',
    ), [tools]],
}
