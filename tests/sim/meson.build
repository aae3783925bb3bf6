# The simulator runs the same sources, compiled once more with the DEFECT seam (dataplane/defect.h)
# and with DCHECK on; production objects never see either. In sanitizer builds all objects do.
simulated = library + {'cpp_args': library['cpp_args'] + sim_args}
simulation_parts = []
if not sanitized
  simulation_parts += lua_core
  foreach name, sources : dataplane_sources + consensus_sources + statemachine_sources + recovery_sources
    part = simulated + {'cpp_args': simulated['cpp_args'] + part_args.get(name, [])}
    simulation_parts += static_library(name, sources, kwargs: part)
  endforeach
endif
foreach name, sources : {
  'clusters': files(
    'child.cc',
    'client.cc',
    'cluster.cc',
    'cluster_changes.cc',
    'rolling_upgrade.cc',
    'cluster_counts.cc',
    'cluster_crash.cc',
    'cluster_end.cc',
    'cluster_plan.cc',
    'disk.cc',
    'faults.cc',
    'faults_apply.cc',
    'foreigner.cc',
    'intruder.cc',
    'network.cc',
    'node_transport.cc',
    'raw_client.cc',
    'transfer_watch.cc',
    'watched_transport.cc',
    'worker_turns.cc',
    'world.cc',
  ),
  'runs': files(
    'light.cc',
    'names.cc',
    'planted.cc',
    'protocol_checker.cc',
    'protocol_checker_phase1.cc',
    'replay.cc',
    'run.cc',
    'search.cc',
    'sim.cc',
    'stale_reads.cc',
    'workload.cc',
    'workload_crowded.cc',
  ),
  'redis_workload': files('redis_commands.cc', 'redis_workload.cc'),
  'incidents': files('incidents.cc', 'load_client.cc', 'testbed.cc'),
  'seen': history_sources,
}
  simulation_parts += static_library(name, sources, kwargs: simulated)
endforeach
simulation = static_library('annulus_sim', link_whole: simulation_parts,
                            link_with: sanitized ? [recovery] : [],
                            dependencies: [ciphers, codecs, mpfr, threads], kwargs: simulated)

# The throughput gates run production's own objects, and are optimized like them.
if gtest.found() and not sanitized
  throughput_test = executable('throughput_test', files(
      'disk.cc',
      'faults.cc',
      'faults_apply.cc',
      'load_client.cc',
      'network.cc',
      'stalled_disk_test.cc',
      'testbed.cc',
      'throughput_test.cc',
      'worker_turns.cc',
      'world.cc',
    ), link_with: recovery, dependencies: gtest, kwargs: here)
  test('sim_throughput', throughput_test, suite: 'sim', protocol: 'gtest', timeout: 600)
endif

if gtest.found() and not sanitized
  crash_sweep_test = executable('crash_sweep_test', files('crash_sweep.cc', 'crash_sweep_test.cc'),
                                link_with: simulation, dependencies: [gtest, jemalloc],
                                kwargs: here + {'cpp_args': sim_args})
  test('sim_crash_sweep', crash_sweep_test, suite: 'sim', protocol: 'gtest', timeout: 900,
       workdir: meson.project_source_root())
endif

unit_tests += {
  'sim': [files(
      'cluster_test.cc',
      'disk_test.cc',
      'faults_test.cc',
      'first_read_test.cc',
      'linearizability_test.cc',
      'network_test.cc',
    ), [simulation], [], sim_args],
}
