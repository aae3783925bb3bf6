# A cluster in one process: what embedders link.
embed = static_library('embed', files(
    'cluster.cc',
    'cluster_cores.cc',
    'cluster_layout.cc',
    'cluster_progress.cc',
    'cluster_upgrade.cc',
    'config.cc',
    'guarded_service.cc',
    'log_file.cc',
    'member_addresses.cc',
    'node.cc',
    'node_cores.cc',
    'node_checkpoint.cc',
    'node_log.cc',
    'partitions.cc',
    'recorded_settings.cc',
    'replica_settings.cc',
    'restore.cc',
    'routing.cc',
    'services.cc',
    'slow_command_watch.cc',
    'version_support.cc',
  ), link_with: [proxy, recovery], kwargs: here)

# Clusters of several processes: their configuration file, their transports, their clients.
remote = static_library('remote', files(
    'config_load.cc',
    'config_names.cc',
    'config_warnings.cc',
    'founders.cc',
    'program_name.cc',
    'remote_cluster.cc',
    'secret_file.cc',
    'server.cc',
    'server_tables.cc',
    'toml_reader.cc',
    'transports.cc',
  ), link_with: [embed, dataplane_dpdk], dependencies: dependency('tomlplusplus'),
  kwargs: here + {'override_options': together + talking})

public_headers += {'node': files(
  'cluster.h',
  'config.h',
  'gate.h',
  'remote_cluster.h',
  'services.h',
)}

unit_tests += {
  'embedded': [files(
      'cluster_test.cc',
      'cluster_upgrade_test.cc',
      'host_program_test.cc',
      'partitions_test.cc',
      '../tools/traffic.cc',
    ), [embed]],
  'sessions': [files(
      'sessions_test.cc',
    ), [embed]],
  'slow_command_watch': [files('slow_command_watch_test.cc'), [embed]],
  'node': [files(
      'config_advice_test.cc',
      'config_names_test.cc',
      'guarded_service_test.cc',
      'member_addresses_test.cc',
      'remote_cluster_test.cc',
      'secret_file_test.cc',
      'server_test.cc',
    ), [remote]],
}
