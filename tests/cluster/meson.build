# As the README has it, where that command uses this build.
typed = meson.project_build_root() == meson.project_source_root() / 'build'
test('demo', typed ? find_program('../../tools/demo') : annulus,
     args: [typed ? [] : 'demo', '--seconds', '1'], depends: annulus, suite: 'cluster',
     is_parallel: false, timeout: 600)
fragile = executable('fragile', 'fragile.cc', dependencies: annulus_dep)
two_releases = executable('two_releases', 'two_releases.cc', dependencies: annulus_dep)
# Side by side with others: these wait more than they compute, and how long they take proves nothing.
foreach name, command : {
  'addresses': [files('addresses.py'), annulus],
  'backup_versions_disk': [files('backup_versions.py'), two_releases, 'disk'],
  'backup_versions_memory': [files('backup_versions.py'), two_releases, 'memory'],
  'checkpoints': [files('checkpoints.py'), annulus],
  'clocks': [files('clocks.py'), annulus],
  'cluster_status': [files('status.py'), annulus],
  'configuration': [files('configuration.py'), annulus],
  'restart': [files('restart.py'), annulus],
  'dev_directory': [files('dev_directory.py'), annulus],
  'divergence': [files('divergence.py'), fragile],
  'dev_idle': [files('dev_idle.py'), annulus],
  'dev_idle_disk': [files('dev_idle.py'), annulus, '--durability', 'disk'],
  'dev_idle_udp': [files('dev_idle.py'), annulus, '--processes'],
  'durable': [files('durable.py'), annulus],
  'first_start': [files('first_start.py'), annulus],
  'fragile_service': [files('fragile.py'), fragile],
  'health': [files('health.py'), annulus],
  'history': [files('history.py'), annulus],
  'identity': [files('identity.py'), annulus],
  'kv_client': [files('kv_client.py'), annulus, kv_client],
  'lost_files': [files('lost_files.py'), annulus],
  'lost_majority': [files('lost_majority.py'), annulus],
  'members_disk': [files('members.py'), annulus, 'disk'],
  'members_memory': [files('members.py'), annulus, 'memory'],
  'memory_limit': [files('memory_limit.py'), annulus],
  'metrics_port': [files('metrics_port.py'), annulus],
  'monitoring': [files('monitoring.py'), annulus],
  'named_settings': [files('named_settings.py'), annulus],
  'process_log': [files('process_log.py'), annulus, dpdk.found() ? 'hub' : []],
  'own_namespace': [files('own_namespace.py'), annulus],
  'publishers': [files('publishers.py'), annulus],
  'publishers_partitions': [files('publishers.py'), annulus, 'partitions'],
  'reads': [files('reads.py'), annulus],
  'released_checkpoints': [files('released_checkpoints.py'), annulus],
  'released_log': [files('released_log.py'), annulus],
  'replica_disks': [files('replica_disks.py'), annulus],
  'replica_gone': [files('replica_gone.py'), annulus],
  'runbooks': [files('runbooks.py'), annulus],
  'secret_udp': [files('secret_udp.py'), annulus, kv_client],
  'server_start': [files('server_start.py'), annulus],
  'servers_udp': [files('three_servers.py'), annulus, 'udp'],
  'slow_command': [files('slow_command.py'), annulus],
  'state_machine': [files('state_machine.py'), seats],
  'state_transfer_udp': [files('state_transfer.py'), annulus, 'udp'],
  'thread_limit': [files('thread_limit.py'), annulus],
  'tidied_config_disk': [files('tidied_config.py'), annulus, 'disk'],
  'tidied_config_memory': [files('tidied_config.py'), annulus, 'memory'],
  'transfer_sources': [files('transfer_sources.py'), annulus],
  'upgrade_disk': [files('upgrade.py'), two_releases, 'disk'],
  'upgrade_memory': [files('upgrade.py'), two_releases, 'memory'],
  'waiting_clients': [files('waiting_clients.py'), annulus],
  'waiting_clients_partitions': [files('waiting_clients.py'), annulus, 'partitions'],
  'workers': [files('workers.py'), annulus],
} + (dpdk.found() ? {
  'dev_idle_memif': [files('dev_idle.py'), annulus, '--processes', '--transport', 'memif'],
  'dpdk_client': [files('dpdk_client.py'), fragile],
  'readme_dpdk': [files('readme_dpdk.py'), annulus],
  'servers_memif': [files('three_servers.py'), annulus, 'memif'],
  'state_transfer_memif': [files('state_transfer.py'), annulus, 'memif'],
} : {})
  test(name, python, args: command, suite: 'cluster', timeout: 300)
endforeach

test('command_line', python, args: [files('command_line.py'), annulus],
     depends: [annulus_bench, annulus_sim], suite: 'cluster', timeout: 300)

# With Debian's Python, whose Redis client it uses.
foreach durability : ['memory', 'disk']
  test('move_' + durability, find_program('/usr/bin/python3', 'python3'),
       args: [files('move.py'), annulus, durability], suite: 'cluster', timeout: 600)
  test('merge_' + durability, find_program('/usr/bin/python3', 'python3'),
       args: [files('merge.py'), annulus, durability], suite: 'cluster', timeout: 600)
  test('growth_' + durability, find_program('/usr/bin/python3', 'python3'),
       args: [files('growth.py'), annulus, durability], suite: 'cluster', timeout: 600)
  test('backup_' + durability, find_program('/usr/bin/python3', 'python3'),
       args: [files('backup.py'), annulus, 'udp', durability], suite: 'cluster', timeout: 600)
endforeach
if dpdk.found()
  test('backup_memif', find_program('/usr/bin/python3', 'python3'),
       args: [files('backup.py'), annulus, 'memif', 'disk'], suite: 'cluster', timeout: 600)
endif

# By themselves: how soon a cluster answers, or gets over faults.
test('neighbours', python, args: [files('neighbours.py'), annulus], suite: 'cluster',
     is_parallel: false, timeout: 300)
test('dev_directory_processes', python,
     args: [files('dev_directory.py'), annulus, '--processes'], suite: 'cluster',
     is_parallel: false, timeout: 300)
test('own_service', python, args: [files('own_service.py'), accounts], suite: 'cluster',
     is_parallel: false, timeout: 120)
foreach name, arguments : {
  'processes_udp': ['udp'],
  'processes_memif': ['memif'],
  'processes_memif_faults': ['memif', 'loss 0.01', 'delay 100 200', 'reorder 0.05 300'],
}
  if arguments[0] == 'udp' or dpdk.found()
    test(name, python, args: [files('processes.py'), annulus, arguments], suite: 'cluster',
         is_parallel: false, timeout: 300)
  endif
endforeach
foreach name, arguments : {
  'failover_udp': ['udp'],
  'failover_memif': ['memif'],
  'failover_disk': ['udp', '3'],
  'failover_paused': ['udp', '3', '12'],
}
  if arguments[0] == 'udp' or dpdk.found()
    test(name, python, args: [files('failover.py'), annulus, arguments],
         suite: 'cluster', is_parallel: false, timeout: 300)
  endif
endforeach
foreach name, arguments : {
  'chaos_udp': ['run', 'udp', 'memory', '1', '15'],
  'chaos_udp_disk': ['run', 'udp', 'disk', '2', '15'],
  'chaos_partitions': ['run', 'udp', 'disk', '7', '15', '--partitions', '2'],
  'chaos_memif': ['run', 'memif', 'disk', '3', '15'],
  'chaos_planted': ['planted', 'udp', 'disk', '4', '5'],
  'chaos_interrupted': ['interrupted', 'memif', 'disk', '5', '60'],
  'chaos_killed': ['killed', 'udp', 'disk', '6', '60'],
}
  if arguments[1] == 'udp' or dpdk.found()
    test(name, python, args: [files('chaos.py'), annulus, arguments], depends: annulus_bench,
         suite: 'cluster', is_parallel: false, timeout: 300)
  endif
endforeach

# Real processes over real and virtual devices.
netns = find_program('netns.sh')
test('blocked_multicast', netns,
     args: ['6', '1500', python.full_path(), files('blocked_multicast.py'), annulus],
     suite: 'cluster', timeout: 300)
if dpdk.found()
  dpdk_peer = executable('dpdk_peer', 'dpdk_peer.cc', link_with: dataplane_dpdk,
                         dependencies: [cli11, json], kwargs: here)
  test('memif_hub', python, args: [files('memif_hub_test.py'), annulus, dpdk_peer],
       suite: 'cluster', timeout: 180, is_parallel: false)
  test('shared_memory', python, args: [files('shared_memory_test.py'), annulus,
       dpdk_peer], suite: 'cluster', timeout: 180, is_parallel: false)
  foreach device, mtu : {'af_packet': '1500', 'af_packet_jumbo': '9000', 'af_xdp': '1500'}
    test('veth_' + device, netns,
         args: ['--kernel', '3', '3', mtu, python.full_path(), files('veth_test.py'),
                device.replace('_jumbo', ''), dpdk_peer, mtu],
         suite: 'cluster', timeout: 120, is_parallel: false)
  endforeach
  foreach device : ['af_packet', 'af_xdp']
    test('netns_cluster_' + device, netns,
         args: ['--kernel', '7', '7', '1500', python.full_path(),
                files('netns_cluster_test.py'), annulus, device],
         suite: 'cluster', timeout: 300, is_parallel: false)
  endforeach
  foreach mode : ['plain', 'encrypted']
    test('secret_dpdk_' + mode, netns,
         args: ['--kernel', '4', '4', '1500', python.full_path(), files('secret_dpdk.py'), annulus,
                mode], suite: 'cluster', timeout: 300, is_parallel: false)
  endforeach
  test('chaos_veth', netns,
       args: ['--kernel', '6', '6', '1500', python.full_path(), files('chaos.py'),
              annulus, 'veth', 'veth', 'disk', '7', '15'], depends: annulus_bench,
       suite: 'cluster', timeout: 300, is_parallel: false)
endif
