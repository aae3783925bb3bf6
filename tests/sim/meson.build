# The simulator runs the same sources, compiled once more with the DEFECT seam (dataplane/defect.h)
# and with DCHECK on; production objects never see either. In sanitizer builds all objects do.
simulated = library + {'cpp_args': library['cpp_args'] + sim_args}
# The sources of these parts contain neither DEFECT nor DCHECK, so the simulator links their
# production objects. A DCHECK that they inline from a header runs only in the sanitizer builds.
compiled_once = ['lua', 'rdb', 'redis_extended_precision', 'redis_sorted_sets', 'redis_streams']
simulation_parts = []
if not sanitized
  simulation_parts += [lua_core, thread_starter]
  foreach name, sources : (dataplane_sources + consensus_sources + statemachine_sources +
                           recovery_sources + services_sources)
    if name not in compiled_once
      part = simulated + {'cpp_args': simulated['cpp_args'] + part_args.get(name, [])}
      simulation_parts += static_library(name, sources, kwargs: part)
    endif
  endforeach
  # They come last, so that the linker takes the simulator's copy of each inline function.
  foreach name : compiled_once
    simulation_parts += services_part_by_name[name]
  endforeach
  simulation_parts += machine_service
endif
simulated_engine = simulation_parts
foreach name, sources : {
  'clusters': files(
    'child.cc',
    'workloads/client.cc',
    'cluster/cluster.cc',
    'cluster/cluster_plan.cc',
    'cluster/hosts.cc',
    'cluster/machines.cc',
    'cluster/node_options.cc',
    'cluster/operator.cc',
    'cluster/rolling_upgrade.cc',
    'checkers/final_checks.cc',
    'faults/fault_injector.cc',
    'faults/foreigner.cc',
    'faults/intruder.cc',
    'faults/liveness_scenario.cc',
    'world/node_transport.cc',
    'workloads/raw_client.cc',
    'checkers/transfer_watch.cc',
    'world/watched_transport.cc',
  ),
  'runs': files(
    'faults/founding_scenario.cc',
    'light.cc',
    'workloads/names.cc',
    'planted.cc',
    'checkers/delivery_checker.cc',
    'checkers/membership_checker.cc',
    'checkers/protocol_checker.cc',
    'checkers/replay.cc',
    'run.cc',
    'search.cc',
    'sim.cc',
    'checkers/stale_reads.cc',
    'workloads/key_generator.cc',
    'workloads/workload.cc',
  ),
  'tags': files('checkers/placement_model.cc', 'cluster/tag_operator.cc'),
  'clocks': files('faults/clock_scenario.cc', 'workloads/expiry_client.cc'),
  'leases': files('faults/lease_scenario.cc', 'workloads/order_probe.cc', 'cluster/probed_servers.cc'),
  'redis_workload': files('workloads/redis_commands.cc', 'workloads/redis_workload.cc'),
  'everything_workload': files('workloads/everything_workload.cc'),
  'events': files('checkers/event_checker.cc', 'checkers/hub_log.cc'),
  'incidents': files('faults/damaged_roots.cc', 'faults/incidents.cc', 'workloads/load_client.cc',
                     'cluster/testbed.cc'),
  'seen': history_sources,
}
  simulation_parts += static_library(name, sources, kwargs: simulated)
endforeach
simulation = static_library('annulus_sim', link_whole: simulation_parts + simulated_world,
                            link_with: sanitized ? [recovery, services] : [],
                            dependencies: [ciphers, codecs, mpfr, threads], kwargs: simulated)

# The throughput gates run production's own objects, and are optimized like them.
if gtest.found() and not sanitized
  throughput_test = executable('throughput_test', files(
      '../../tools/cli/recorder/acceptor_poll.cc',
      '../../tools/cli/recorder/log_fetcher.cc',
      'continuous_backup_test.cc',
      'lagging_follower_test.cc',
      'workloads/load_client.cc',
      'stalled_disk_test.cc',
      'cluster/testbed.cc',
      'throughput_test.cc',
    ), link_with: [simulated_world, recovery, services], dependencies: gtest, kwargs: here)
  test('sim_throughput', throughput_test, suite: 'sim', protocol: 'gtest', timeout: 600)
endif

if gtest.found() and not sanitized
  crash_sweep_test = executable('crash_sweep_test', files('faults/crash_sweep.cc', 'faults/crash_sweep_test.cc'),
                                link_with: simulation, dependencies: [gtest, jemalloc],
                                kwargs: here + {'cpp_args': sim_args})
  test('sim_crash_sweep', crash_sweep_test, suite: 'sim', protocol: 'gtest', timeout: 900,
       workdir: meson.project_source_root())
endif

unit_tests += {
  'recoverer': [files('lost_source_test.cc', 'recoverer_test.cc'), [simulation], [], sim_args],
  'undo': [files('undo_test.cc'), [simulation], [], sim_args],
  'stored_upgrade': [files('stored_upgrade_test.cc'), [simulation], [], sim_args],
  'sim': [files(
      'cluster/cluster_test.cc',
      '../../node/simulation/world/disk_test.cc',
      '../../node/simulation/world/faults_test.cc',
      'first_read_test.cc',
      'checkers/linearizability_test.cc',
      '../../node/simulation/world/network_test.cc',
    ), [simulation], [], sim_args],
}
