subdir('proxy')

toml = dependency('tomlplusplus')
cli11 = dependency('CLI11')
json = dependency('nlohmann_json')
ncurses = dependency('ncurses')

# A cluster in one process: what embedders link.
embed = static_library('embed', files(
    'cluster.cc',
    'config.cc',
    'guarded_service.cc',
    'log_file.cc',
    'node.cc',
    'node_cores.cc',
    'node_checkpoint.cc',
    'node_log.cc',
    'partitions.cc',
    'services.cc',
  ), link_with: [proxy, recovery], kwargs: here)

# The command line and what it composes; but for the traffic, what reads and prints for people, on
# which more optimization would only take longer.
talking = ['optimization=1']
tools_parts = []
foreach name, sources : {
  'configuration': files(
    'config_load.cc',
    'config_here.cc',
    'toml_reader.cc',
    'config_command.cc',
    'command_line.cc',
    'cluster_answers.cc',
    'cluster_command.cc',
    'cluster_report.cc',
    'demo_command.cc',
    'members_answer.cc',
    'metrics.cc',
    'process_cluster.cc',
  ),
  'development': files(
    'dev.cc',
    'dev_processes.cc',
    'doctor/doctor_command.cc',
    'doctor/machine.cc',
    'doctor/nodes.cc',
    'hub.cc',
    'hub_control.cc',
    'inspect_checkpoint.cc',
    'inspect_command.cc',
    'node_status.cc',
    'process_family.cc',
    'transports.cc',
  ),
  'nodes': files(
    'dev_directory.cc',
    'node_command.cc',
    'node_peers.cc',
    'redis_link.cc',
    'remote_cluster.cc',
    'sample_command.cc',
    'signals.cc',
    'sim_command.cc',
    'state_answer.cc',
    'telemetry.cc',
    'top.cc',
  ),
}
  tools_parts += static_library(name, sources, dependencies: [cli11, json, ncurses, toml],
                                kwargs: here + {'override_options': together + talking})
endforeach
tools = static_library('tools', files('traffic.cc'), link_whole: tools_parts,
                       link_with: [embed, dataplane_dpdk], dependencies: [ncurses, toml], kwargs: here)

# annulus::main(): what a program with services of its own links.
program = static_library('program', files('program.cc'), version, link_with: tools,
                         dependencies: cli11, kwargs: here + {
                           'cpp_args': '-DANNULUS_RELEASE="' + meson.project_version() + '"'})

public_headers += {'tools': files(
  'cluster.h',
  'config.h',
  'gate.h',
  'node.h',
  'remote_cluster.h',
  'services.h',
)}

unit_tests += {
  'embedded': [files(
      'cluster_test.cc',
      'partitions_test.cc',
      'traffic.cc',
    ), [embed]],
  'sessions': [files(
      'sessions_test.cc',
    ), [embed]],
  'tools': [files(
      'config_test.cc',
      'doctor/machine_test.cc',
      'guarded_service_test.cc',
      'remote_cluster_test.cc',
      'telemetry_test.cc',
      'top_test.cc',
    ), [tools]],
}
