# These files are on the path of a command.
service_calls = static_library('service_calls', files(
  'assembly/guards/call_guard.cc',
  'assembly/guards/guarded_service.cc',
  'assembly/routing.cc',
  'assembly/guards/running_call.cc',
  'entities/shared_endpoint.cc',
  'link_order.cc',
), link_with: proxy, kwargs: here)
# Programs link these before any other unit; link_order.cc says why. Callers come before callees.
optimized_units = [service_calls, proxy, services, replica, consensus, dataplane]
optimized_first = declare_dependency(link_whole: optimized_units)

# A cluster in one process: what embedders link.
embed = static_library('embed', files(
  'assembly/backup_build.cc',
  'assembly/build_record.cc',
  'assembly/dispute_mark.cc',
  'assembly/divergence_advice.cc',
  'assembly/log_file.cc',
  'assembly/member_addresses.cc',
  'assembly/node.cc',
  'assembly/node_checkpoint.cc',
  'assembly/node_cores.cc',
  'assembly/proxy_options.cc',
  'assembly/recorded_settings.cc',
  'assembly/restore.cc',
  'assembly/restored_groups.cc',
  'assembly/role_options.cc',
  'assembly/services.cc',
  'assembly/guards/slow_command_watch.cc',
  'assembly/version_support.cc',
  'assembly/wait_gauges.cc',
  'config/config.cc',
  'config/exposure.cc',
  'config/partitions.cc',
  'config/program_name.cc',
  'embedding/cluster.cc',
  'embedding/cluster_cores.cc',
  'embedding/cluster_layout.cc',
  'embedding/cluster_progress.cc',
  'embedding/cluster_upgrade.cc',
  'entities/entity_tick_reader.cc',
  'entities/service_gauges.cc',
), link_with: [service_calls, proxy_administration], kwargs: cold)

# Clusters of several processes: their configuration file, their transports, their clients.
remote = static_library('remote', files(
  'assembly/automatic_layout.cc',
  'assembly/host_lookup.cc',
  'assembly/local_channels.cc',
  'assembly/memory_need.cc',
  'assembly/proxy_threads.cc',
  'assembly/server.cc',
  'assembly/transports.cc',
  'config/config_edits.cc',
  'config/config_load.cc',
  'config/config_warnings.cc',
  'config/initial_members.cc',
  'config/restored_config.cc',
  'config/secret_file.cc',
  'config/sentinel_keys.cc',
  'config/server_tables.cc',
  'config/short_servers.cc',
  'config/standbys.cc',
  'config/toml_limits.cc',
  'config/toml_reader.cc',
  'embedding/remote_cluster.cc',
), link_with: [embed, dataplane_dpdk], dependencies: dependency('tomlplusplus'), kwargs: cold)

subdir('server')

# The simulated network, disks and faults, which tests/sim uses too.
simulated_world = static_library('simulated_world', files(
  'simulation/world/disk.cc',
  'simulation/world/faults.cc',
  'simulation/world/faults_apply.cc',
  'simulation/world/network.cc',
  'simulation/world/worker_turns.cc',
  'simulation/world/world.cc',
), kwargs: library)

# annulus::simulate(), which runs an author's service in that world.
service_simulation = static_library('service_simulation', files(
  'simulation/entity_harness.cc',
  'simulation/recording_client.cc',
  'simulation/run_checker.cc',
  'simulation/run_history.cc',
  'simulation/sequential_service.cc',
  'simulation/simulated_nodes.cc',
  'simulation/simulated_run.cc',
  'simulation/simulation.cc',
), link_with: [embed, simulated_world], kwargs: warm)

public_headers += {'node': files(
  'cluster.h',
  'config.h',
  'entity_harness.h',
  'gate.h',
  'remote_cluster.h',
  'services.h',
  'simulation.h',
)}

test_programs += {'node': {
  'sources': files('../tools/cli/demo/traffic.cc'),
  'link_with': [remote, service_simulation],
  'tests': {
    'call_guard': files('assembly/guards/call_guard_test.cc'),
    'embedded': files(
      'embedding/cluster_test.cc',
      'embedding/cluster_upgrade_test.cc',
      'embedding/host_program_test.cc',
      'embedding/partitions_test.cc',
    ),
    'clean_stop': files('embedding/clean_stop_test.cc'),
    'embedded_timers': files('entities/embedded_timers_test.cc', 'entities/event_follower_test.cc'),
    'node': files(
      'assembly/automatic_layout_test.cc',
      'assembly/guards/guarded_service_test.cc',
      'assembly/member_addresses_test.cc',
      'assembly/memory_need_test.cc',
      'assembly/server_test.cc',
      'config/config_advice_test.cc',
      'config/config_edits_test.cc',
      'config/exposure_test.cc',
      'config/secret_file_test.cc',
      'config/short_servers_test.cc',
      'config/standbys_test.cc',
      'config/toml_limits_test.cc',
      'embedding/remote_cluster_test.cc',
    ),
    'sessions': files('embedding/sessions_test.cc'),
    'simulation': files('simulation/simulation_test.cc'),
    'slow_command_watch': files('assembly/guards/slow_command_watch_test.cc'),
  },
}}
