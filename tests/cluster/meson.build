# As the README has it, where that command uses this build.
typed = meson.project_build_root() == meson.project_source_root() / 'build'
test('demo', typed ? find_program('../../tools/demo') : annulus,
     args: [typed ? [] : 'demo', '--seconds', '1'], depends: annulus, suite: 'cluster',
     is_parallel: false, timeout: 600)
test('demo_report', python, args: [files('processes/demo.py'), annulus], suite: 'cluster',
     is_parallel: false, timeout: 600, env: python_env)
fragile = executable('fragile', 'faults/fragile.cc', dependencies: annulus_dep)
traced = executable('traced', 'monitoring/traced.cc', dependencies: annulus_dep)
lock_recorder = shared_module('lock_recorder', 'processes/lock_recorder.cc')
# Only the simulator's objects of the engine have the test level, so they replace the library's.
two_releases = executable('two_releases', 'operations/two_releases.cc', cpp_args: sim_args,
                          link_whole: simulated_engine, dependencies: annulus_dep)
# Side by side with others: these wait more than they compute, and how long they take proves nothing.
foreach name, command : {
  'addresses': [files('configuration/addresses.py'), annulus],
  'automatic_start_udp': [files('membership/automatic_start.py'), annulus, 'udp'],
  'backup_versions_disk': [files('operations/backup_versions.py'), two_releases, 'disk'],
  'backup_versions_memory': [files('operations/backup_versions.py'), two_releases, 'memory'],
  'continuous_backup_udp': [files('operations/continuous_backup.py'), annulus, 'udp'],
  'volumes': [files('membership/volumes.py'), annulus],
  'btree_only': [files('configuration/btree_only.py'), annulus],
  'checkpoints': [files('storage/checkpoints.py'), annulus],
  'clocks': [files('faults/clocks.py'), annulus],
  'server_clocks': [files('faults/server_clocks.py'), annulus],
  'cluster_status': [files('monitoring/status.py'), annulus],
  'configuration': [files('configuration/configuration.py'), annulus],
  'restart': [files('processes/restart.py'), annulus],
  'dev_directory': [files('processes/dev_directory.py'), annulus],
  'divergence': [files('faults/divergence.py'), fragile],
  'tag_rule_changes': [files('membership/tag_rule_changes.py'), annulus],
  'tag_rule_latecomer': [files('membership/tag_rule_latecomer.py'), annulus],
  'divided_servers': [files('membership/divided_servers.py'), annulus],
  'dev_idle': [files('processes/dev_idle.py'), annulus],
  'dev_idle_disk': [files('processes/dev_idle.py'), annulus, '--durability', 'disk'],
  'dev_idle_udp': [files('processes/dev_idle.py'), annulus, '--processes'],
  'durable': [files('storage/durable.py'), annulus],
  'file_systems_btrfs': [files('storage/file_systems.py'), annulus, 'btrfs'],
  'file_systems_fuse': [files('storage/file_systems.py'), annulus, 'fuse', faulty_file_server],
  'expiry_index_upgrade': [files('operations/expiry_index_upgrade.py'), two_releases, two_releases],
  'first_start': [files('configuration/first_start.py'), annulus],
  'forwarding': [files('network/forwarding.py'), annulus, '2'],
  'fragile_reads': [files('faults/fragile_reads.py'), fragile],
  'fragile_service': [files('faults/fragile.py'), fragile],
  'handover': [files('operations/handover.py'), annulus],
  'hash_tags': [files('configuration/hash_tags.py'), annulus],
  'health': [files('monitoring/health.py'), annulus],
  'devices': [files('storage/devices.py'), annulus],
  'history': [files('storage/history.py'), annulus],
  'hung_disks': [files('storage/hung_disks.py'), annulus, faulty_file_server],
  'identity': [files('configuration/identity.py'), annulus],
  'init': [files('configuration/init.py'), annulus],
  'killed_under_load': [files('storage/killed_under_load.py'), annulus],
  'kv_client': [files('clients/kv_client.py'), annulus, kv_client],
  'lock_free': [files('processes/lock_free.py'), annulus_bench, lock_recorder],
  'lost_disk': [files('membership/lost_disk.py'), annulus],
  'lost_files': [files('storage/lost_files.py'), annulus],
  'lost_majority': [files('membership/lost_majority.py'), annulus],
  'members_disk': [files('membership/members.py'), annulus, 'disk'],
  'members_memory': [files('membership/members.py'), annulus, 'memory'],
  'memory_limit': [files('configuration/memory_limit.py'), annulus],
  'memory_returned': [files('processes/memory_returned.py'), annulus],
  'metrics_port': [files('monitoring/metrics_port.py'), annulus],
  'monitoring': [files('monitoring/monitoring.py'), annulus],
  'named_settings': [files('configuration/named_settings.py'), annulus],
  'overload': [files('monitoring/overload.py'), annulus],
  'password_files': [files('configuration/password_files.py'), annulus],
  'private_files': [files('operations/private_files.py'), annulus],
  'process_log': [files('monitoring/process_log.py'), annulus, dpdk.found() ? 'hub' : []],
  'raised_limit': [files('configuration/raised_limit.py'), annulus],
  'outlived_cluster': [files('clients/outlived_cluster.py'), annulus],
  'own_namespace': [files('processes/own_namespace.py'), annulus],
  'publishers': [files('clients/publishers.py'), annulus],
  'publishers_partitions': [files('clients/publishers.py'), annulus, 'partitions'],
  'publishers_threads': [files('clients/publishers.py'), annulus, 'threads'],
  'reads': [files('clients/reads.py'), annulus],
  'reference_udp': [files('processes/reference_cluster.py'), annulus, 'udp'],
  'server_traffic_udp': [files('processes/server_traffic.py'), annulus, 'udp'],
  'released_checkpoints': [files('storage/released_checkpoints.py'), annulus],
  'released_log': [files('storage/released_log.py'), annulus],
  'replica_disks': [files('storage/replica_disks.py'), annulus],
  'replica_gone': [files('storage/replica_gone.py'), annulus],
  'runbooks': [files('operations/runbooks.py'), annulus],
  'safe_to_stop': [files('monitoring/safe_to_stop.py'), annulus],
  'salvage': [files('storage/salvage.py'), annulus],
  'secret_udp': [files('network/secret_udp.py'), annulus, kv_client],
  'server_start': [files('processes/server_start.py'), annulus],
  'servers_udp': [files('processes/three_servers.py'), annulus, 'udp'],
  'slow_command': [files('monitoring/slow_command.py'), annulus],
  'state_machine': [files('clients/state_machine.py'), seats],
  'state_transfer_udp': [files('faults/state_transfer.py'), annulus, 'udp'],
  'status_page': [files('monitoring/status_page.py'), annulus],
  'thread_limit': [files('processes/thread_limit.py'), annulus],
  'tidied_config_disk': [files('configuration/tidied_config.py'), annulus, 'disk'],
  'tidied_config_memory': [files('configuration/tidied_config.py'), annulus, 'memory'],
  'worker_waits': [files('monitoring/worker_waits.py'), annulus],
  'transfer_sources': [files('faults/transfer_sources.py'), annulus],
  'upgrade_disk': [files('operations/upgrade.py'), two_releases, 'disk'],
  'upgrade_memory': [files('operations/upgrade.py'), two_releases, 'memory'],
  'waiting_clients': [files('clients/waiting_clients.py'), annulus],
  'waiting_clients_partitions': [files('clients/waiting_clients.py'), annulus, 'partitions'],
  'waiting_clients_threads': [files('clients/waiting_clients.py'), annulus, 'threads'],
  'workers': [files('clients/workers.py'), annulus],
} + (dpdk.found() ? {
  'automatic_start_memif': [files('membership/automatic_start.py'), annulus, 'memif'],
  'dev_idle_memif': [files('processes/dev_idle.py'), annulus, '--processes', '--transport',
                     'memif'],
  'dpdk_client': [files('network/dpdk_client.py'), fragile],
  'laptop_dpdk': [files('network/laptop_dpdk.py'), annulus],
  'local_reads': [files('clients/local_reads.py'), annulus],
  'pinned_server': [files('processes/pinned_server.py'), annulus],
  'reference_memif': [files('processes/reference_cluster.py'), annulus, 'memif'],
  'salvage_memif': [files('storage/salvage.py'), annulus, '--processes', '--transport', 'memif',
                    '--secret'],
  'server_traffic_memif': [files('processes/server_traffic.py'), annulus, 'memif'],
  'continuous_backup_memif': [files('operations/continuous_backup.py'), annulus, 'memif'],
  'servers_memif': [files('processes/three_servers.py'), annulus, 'memif'],
  'slow_disks': [files('storage/slow_disks.py'), annulus, faulty_file_server],
  'state_transfer_memif': [files('faults/state_transfer.py'), annulus, 'memif'],
  'verdicts': [files('monitoring/verdicts.py'), annulus, faulty_file_server],
} : {})
  test(name, python, args: command, suite: 'cluster', timeout: 300, env: python_env)
endforeach

foreach name, command : {
  'btree_only': [files('configuration/btree_only.py'), annulus],
  'checkpoints': [files('storage/checkpoints.py'), annulus],
  'durable': [files('storage/durable.py'), annulus],
  'file_systems_fuse': [files('storage/file_systems.py'), annulus, 'fuse', faulty_file_server],
}
  test(name + '_without_io_uring', python, args: [without_io_uring, python.full_path(), command],
       suite: 'cluster', timeout: 300, env: python_env)
endforeach

test('native_clients', python, args: [files('monitoring/native_clients.py'), annulus],
     depends: annulus_bench, suite: 'cluster', timeout: 300, env: python_env)
test('machine_memory', python, args: [files('configuration/machine_memory.py'), annulus, '1024'],
     suite: 'cluster', is_parallel: false, timeout: 900, env: python_env)
# It measures times, and needs a CPU for the worker alone.
test('traces', python, args: [files('monitoring/traces.py'), traced, faulty_file_server],
     suite: 'cluster', is_parallel: false, timeout: 300, env: python_env)
test('command_line', python, args: [files('configuration/command_line.py'), annulus],
     depends: [annulus_bench, annulus_sim], suite: 'cluster', timeout: 300, env: python_env)

# With Debian's Python, whose Redis client it uses.
test('combined_keys_move', find_program('/usr/bin/python3', 'python3'),
     args: [files('membership/combined_keys.py'), annulus], suite: 'cluster', timeout: 600,
     env: python_env)
foreach name, command : {
  'carried_reads': [files('clients/carried_reads.py'), annulus],
  'own_program': [files('operations/own_program.py'), seats],
  'restore_folder': [files('operations/restore_folder.py'), annulus],
}
  test(name, find_program('/usr/bin/python3', 'python3'), args: command, suite: 'cluster',
       timeout: 600, env: python_env)
endforeach
test('continuous_backup_split', find_program('/usr/bin/python3', 'python3'),
     args: [files('operations/continuous_backup_split.py'), annulus], suite: 'cluster',
     timeout: 600, env: python_env)
test('slices', find_program('/usr/bin/python3', 'python3'),
     args: [files('membership/slices.py'), annulus], suite: 'cluster', timeout: 600, env: python_env)
foreach durability : ['memory', 'disk']
  test('move_' + durability, find_program('/usr/bin/python3', 'python3'),
       args: [files('membership/move.py'), annulus, durability], suite: 'cluster', timeout: 600,
       env: python_env)
  test('merge_' + durability, find_program('/usr/bin/python3', 'python3'),
       args: [files('membership/merge.py'), annulus, durability], suite: 'cluster', timeout: 600,
       env: python_env)
  test('growth_' + durability, find_program('/usr/bin/python3', 'python3'),
       args: [files('membership/growth.py'), annulus, durability], suite: 'cluster', timeout: 600,
       env: python_env)
  test('backup_' + durability, find_program('/usr/bin/python3', 'python3'),
       args: [files('operations/backup.py'), annulus, 'udp', durability], suite: 'cluster',
       timeout: 600, env: python_env)
endforeach
versioned_exchange = executable('versioned_exchange', 'clients/versioned_exchange.cc',
                                dependencies: annulus_dep)
test('edited_services', find_program('/usr/bin/python3', 'python3'),
     args: [files('faults/edited_services.py'), versioned_exchange],
     suite: 'cluster', timeout: 900, env: python_env)
test('own_service_operations', find_program('/usr/bin/python3', 'python3'),
     args: [files('operations/own_service_operations.py'), versioned_exchange, annulus],
     depends: annulus_bench, suite: 'cluster', timeout: 900, env: python_env)
test('entity_timers', find_program('/usr/bin/python3', 'python3'),
     args: [files('faults/entity_timers.py'), versioned_exchange],
     suite: 'cluster', timeout: 900, env: python_env)
foreach name : ['service_commands', 'timers_and_events']
  test(name, find_program('/usr/bin/python3', 'python3'),
       args: [files('clients' / name + '.py'), versioned_exchange, exchange_client],
       suite: 'cluster', timeout: 900, env: python_env)
endforeach
test('gateway', find_program('/usr/bin/python3', 'python3'),
     args: [files('clients/gateway.py'), exchange_server, exchange_gateway],
     suite: 'cluster', timeout: 900, env: python_env)
foreach kind : ['slices', 'groups', 'partitions']
  test('split_' + kind, find_program('/usr/bin/python3', 'python3'),
       args: [files('membership/split.py'), annulus, kind], suite: 'cluster', timeout: 900,
       env: python_env)
endforeach
if dpdk.found()
  test('backup_memif', find_program('/usr/bin/python3', 'python3'),
       args: [files('operations/backup.py'), annulus, 'memif', 'disk'], suite: 'cluster',
       timeout: 600, env: python_env)
endif

# By themselves: how soon a cluster answers, or gets over faults.
test('neighbours', python, args: [files('processes/neighbours.py'), annulus], suite: 'cluster',
     is_parallel: false, timeout: 300, env: python_env)
test('dev_directory_processes', python,
     args: [files('processes/dev_directory.py'), annulus, '--processes'], suite: 'cluster',
     is_parallel: false, timeout: 300, env: python_env)
test('own_service', python, args: [files('clients/own_service.py'), accounts], suite: 'cluster',
     is_parallel: false, timeout: 120, env: python_env)
foreach name, arguments : {
  'processes_udp': ['udp'],
  'processes_memif': ['memif'],
  'processes_memif_faults': ['memif', 'loss 0.01', 'delay 100 200', 'reorder 0.05 300'],
}
  if arguments[0] == 'udp' or dpdk.found()
    test(name, python, args: [files('processes/processes.py'), annulus, arguments],
         suite: 'cluster', is_parallel: false, timeout: 300, env: python_env)
  endif
endforeach
foreach name, arguments : {
  'failover_udp': ['udp'],
  'failover_memif': ['memif'],
  'failover_disk': ['udp', '3'],
  'failover_paused': ['udp', '3', '12'],
}
  if arguments[0] == 'udp' or dpdk.found()
    test(name, python, args: [files('faults/failover.py'), annulus, arguments],
         suite: 'cluster', is_parallel: false, timeout: 300, env: python_env)
  endif
endforeach
foreach name, arguments : {
  'chaos_udp': ['run', 'udp', 'memory', '1', '15'],
  'chaos_udp_disk': ['run', 'udp', 'disk', '2', '15'],
  'chaos_partitions': ['run', 'udp', 'disk', '7', '15', '--partitions', '2'],
  'chaos_groups': ['run', 'udp', 'disk', '8', '20', '--groups', '3'],
  'chaos_memif': ['run', 'memif', 'disk', '5', '10', '--faults',
                  'deaf,pause,one-way,kill-all,damaged-checkpoint'],
  'chaos_disks_then_majority': ['run', 'udp', 'disk', '1', '45', '--faults', 'slow-disk,kill-all'],
  'chaos_memif_long': ['run', 'memif', 'disk', '3', '60'],
  'chaos_everything': ['run', 'udp', 'disk', '1', '15', '--everything', '--faults',
                       'clock-at-start,clock-step,kill,backup-down,backup-clock'],
  'chaos_planted': ['planted', 'udp', 'disk', '4', '5'],
  'chaos_stale': ['stale', 'udp', 'memory', '2', '3'],
  'chaos_revoked': ['revoked', 'udp', 'memory', '2579351973', '60'],
  'chaos_outage': ['outage', 'memif', 'memory', '1', '60'],
  'chaos_unprivileged': ['unprivileged', 'udp', 'disk', '5', '5'],
  'chaos_interrupted': ['interrupted', 'memif', 'disk', '5', '60'],
  'chaos_killed': ['killed', 'udp', 'disk', '6', '60'],
}
  if arguments[1] == 'udp' or dpdk.found()
    test(name, python, args: [files('faults/chaos.py'), annulus, arguments], depends: annulus_bench,
         suite: 'cluster', is_parallel: false, timeout: 300, env: python_env)
  endif
endforeach

foreach name : ['init', 'page', 'dev', 'partitions'] + (dpdk.found() ? ['memif'] : [])
  test('bench_load_' + name, python, args: [files('operations/bench_load.py'), annulus, name],
       depends: annulus_bench, suite: 'cluster', timeout: 600, env: python_env)
endforeach
test('point_in_time', find_program('/usr/bin/python3', 'python3'),
     args: [files('operations/point_in_time.py'), annulus],
     suite: 'cluster', timeout: 600, env: python_env)
test('replay', python, args: [files('operations/replay.py'), annulus, accounts],
     suite: 'cluster', timeout: 600, env: python_env)
test('replay_entities', find_program('/usr/bin/python3', 'python3'),
     args: [files('operations/replay_entities.py'), versioned_exchange],
     suite: 'cluster', timeout: 600, env: python_env)
test('split_tools', python, args: [files('operations/split_tools.py'), annulus],
     depends: annulus_bench, suite: 'cluster', timeout: 600, env: python_env)

# Real processes over real and virtual devices.
netns = find_program('netns.sh')
test('client_network', netns,
     args: ['4', '1500', python.full_path(), files('network/client_network.py'), annulus],
     suite: 'cluster', timeout: 300, env: python_env)
foreach way, transport : {'sentinel': 'af_packet', 'spread': 'udp', 'haproxy': 'udp'}
  test('application_failover_' + way, netns,
       args: ['--kernel', transport == 'udp' ? '1 2 3' : '4', '4', '1500',
              files('../apps/failover.py'), annulus, way, transport],
       suite: 'cluster', is_parallel: false, timeout: 900, env: python_env)
endforeach
test('faulty_paths', netns,
     args: ['3', '1500', python.full_path(), files('network/faulty_paths.py'), annulus],
     suite: 'cluster', timeout: 300, env: python_env)
test('host_names_udp', netns,
     args: ['5', '1500', python.full_path(), files('network/host_names.py'), annulus, kv_client,
            'udp'], suite: 'cluster', timeout: 300, env: python_env)
foreach transport : ['udp'] + (dpdk.found() ? ['dpdk'] : [])
  test('second_site_' + transport, netns,
       args: ['--kernel', '4', '6', '1500', python.full_path(), files('network/second_site.py'),
              annulus, transport], suite: 'cluster', timeout: 300, is_parallel: false,
       env: python_env)
endforeach
test('standby_groups', find_program('/usr/bin/python3', 'python3'),
     args: [files('membership/standby_groups.py'), annulus], suite: 'cluster', timeout: 600,
     is_parallel: false, env: python_env)
test('promotion', find_program('/usr/bin/python3', 'python3'),
     args: [files('membership/promotion.py'), annulus], suite: 'cluster', timeout: 900,
     is_parallel: false, env: python_env)
test('standby_operations', find_program('/usr/bin/python3', 'python3'),
     args: [files('operations/standby_operations.py'), versioned_exchange], suite: 'cluster',
     timeout: 600, is_parallel: false, env: python_env)
test('mtu_trial_udp', netns,
     args: ['3', '9000', python.full_path(), files('network/mtu_trial.py'), annulus, 'udp'],
     suite: 'cluster', timeout: 300, env: python_env)
test('blocked_multicast', netns,
     args: ['6', '1500', python.full_path(), files('network/blocked_multicast.py'), annulus],
     suite: 'cluster', timeout: 300, env: python_env)
if dpdk.found()
  dpdk_peer = executable('dpdk_peer', 'network/dpdk_peer.cc', link_with: dataplane_dpdk,
                         dependencies: [cli11, json], kwargs: here)
  test('memif_hub', python, args: [files('network/memif_hub_test.py'), annulus, dpdk_peer],
       suite: 'cluster', timeout: 180, is_parallel: false, env: python_env)
  test('shared_memory', python, args: [files('network/shared_memory_test.py'), annulus,
       dpdk_peer], suite: 'cluster', timeout: 180, is_parallel: false, env: python_env)
  foreach device, mtu : {'af_packet': '1500', 'af_packet_jumbo': '9000', 'af_xdp': '1500'}
    test('veth_' + device, netns,
         args: ['--kernel', '3', '3', mtu, python.full_path(), files('network/veth_test.py'),
                device.replace('_jumbo', ''), dpdk_peer, mtu],
         suite: 'cluster', timeout: 120, is_parallel: false, env: python_env)
  endforeach
  foreach device : ['af_packet', 'af_xdp']
    test('netns_cluster_' + device, netns,
         args: ['--kernel', '7', '7', '1500', python.full_path(),
                files('network/netns_cluster_test.py'), annulus, device],
         suite: 'cluster', timeout: 300, is_parallel: false, env: python_env)
  endforeach
  test('dpdk_cluster', netns,
       args: ['--kernel', '5', '4', '1500', python.full_path(), files('network/dpdk_cluster.py'),
              annulus], depends: annulus_bench, suite: 'cluster', timeout: 300, env: python_env)
  test('bonds', netns,
       args: ['--kernel', '3', '2', '1500', python.full_path(), files('network/bonds.py'),
              dpdk_peer], suite: 'cluster', timeout: 300, is_parallel: false, env: python_env)
  test('mtu_trial_dpdk', netns,
       args: ['--kernel', '4', '3', '9000', python.full_path(), files('network/mtu_trial.py'),
              annulus, 'dpdk'], suite: 'cluster', timeout: 300, env: python_env)
  test('host_names_dpdk', netns,
       args: ['5', '1500', python.full_path(), files('network/host_names.py'), annulus, kv_client,
              'dpdk'], suite: 'cluster', timeout: 300, is_parallel: false, env: python_env)
  foreach mode : ['plain', 'encrypted']
    test('secret_dpdk_' + mode, netns,
         args: ['--kernel', '4', '4', '1500', python.full_path(), files('network/secret_dpdk.py'),
                annulus, mode], suite: 'cluster', timeout: 300, is_parallel: false, env: python_env)
  endforeach
  test('chaos_veth', netns,
       args: ['--kernel', '6', '6', '1500', python.full_path(), files('faults/chaos.py'),
              annulus, 'veth', 'veth', 'disk', '7', '15'], depends: annulus_bench,
       suite: 'cluster', timeout: 300, is_parallel: false, env: python_env)
endif
