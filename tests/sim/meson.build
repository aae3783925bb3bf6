# The simulator runs the product's sources, compiled once more with the planted defects
# (defects/README.md) and with DCHECK on. In sanitizer builds all objects have DCHECK on, so the
# simulator links them as they are and has no defects.
simulated = warm + {'cpp_args': library_args + sim_args}
simulated_engine = []
if not sanitized
  substitutions = files(
    'defects/consensus.txt',
    'defects/dataplane.txt',
    'defects/recovery.txt',
    'defects/services.txt',
    'defects/statemachine.txt',
  )
  foreach name, unit : {
    'ordering': {'sources': dataplane_sources + consensus_sources, 'args': library_args},
    'execution': {'sources': statemachine_sources + recovery_sources, 'args': library_args},
    'services': {'sources': services_sources, 'args': services_args},
  }
    planted = custom_target(input: substitutions + unit['sources'], output: 'planted_' + name + '.cc',
                            depfile: 'planted_' + name + '.d',
                            command: [find_program('defects/plant.py'), '@OUTPUT@', '@DEPFILE@', '@INPUT@'])
    copies = '-iquote' + meson.current_build_dir() / 'planted_' + name
    simulated_engine += static_library(name, planted,
                                       kwargs: simulated + {'cpp_args': unit['args'] + sim_args + copies})
  endforeach
  # These units have no defects, and their DCHECKs run only in the sanitizer builds. They come last,
  # so that the linker takes the simulator's copy of each inline function.
  simulated_engine += dataplane_apart + [machine_service, lua_core, redis_extensions]
endif
# The testbed calls production's object of make_node(). That follows this archive in the link, and so
# assembles the simulator's roles.
simulation = static_library('annulus_sim', history_sources, files(
  'checkers/credit_model.cc',
  'checkers/delivery_checker.cc',
  'checkers/event_checker.cc',
  'checkers/final_checks.cc',
  'checkers/hub_log.cc',
  'checkers/membership_checker.cc',
  'checkers/placement_model.cc',
  'checkers/protocol_checker.cc',
  'checkers/replay.cc',
  'checkers/stale_reads.cc',
  'checkers/transfer_watch.cc',
  'child.cc',
  'cluster/cluster.cc',
  'cluster/cluster_plan.cc',
  'cluster/gateways.cc',
  'cluster/hosts.cc',
  'cluster/machines.cc',
  'cluster/node_options.cc',
  'cluster/operator.cc',
  'cluster/probed_servers.cc',
  'cluster/rolling_upgrade.cc',
  'cluster/tag_operator.cc',
  'cluster/testbed.cc',
  'faults/abandoned_merge.cc',
  'faults/clock_scenario.cc',
  'faults/damaged_roots.cc',
  'faults/fault_injector.cc',
  'faults/foreigner.cc',
  'faults/founding_scenario.cc',
  'faults/incidents.cc',
  'faults/intruder.cc',
  'faults/lease_scenario.cc',
  'faults/liveness_scenario.cc',
  'faults/old_copy.cc',
  'light.cc',
  'planted.cc',
  'run.cc',
  'search.cc',
  'sim.cc',
  'workloads/client.cc',
  'workloads/everything_workload.cc',
  'workloads/expiry_client.cc',
  'workloads/key_generator.cc',
  'workloads/load_client.cc',
  'workloads/names.cc',
  'workloads/order_probe.cc',
  'workloads/raw_client.cc',
  'workloads/redis_commands.cc',
  'workloads/redis_workload.cc',
  'workloads/workload.cc',
  'world/node_transport.cc',
  'world/watched_transport.cc',
), link_whole: simulated_engine + simulated_world, link_with: embed,
   dependencies: [ciphers, codecs, liburing, mpfr, threads], kwargs: simulated)

# The throughput gates run production's own objects.
if gtest.found() and not sanitized
  throughput_test = executable('throughput_test', files(
      '../../tools/cli/recorder/acceptor_poll.cc',
      '../../tools/cli/recorder/log_fetcher.cc',
      '../../tools/cli/recorder/recorder_clock.cc',
      'continuous_backup_test.cc',
      'lagging_follower_test.cc',
      'workloads/load_client.cc',
      'stalled_disk_test.cc',
      'standby_test.cc',
      'cluster/testbed.cc',
      'throughput_test.cc',
    ), link_with: [simulated_world, embed], dependencies: [optimized_first, gtest], kwargs: warm)
  test('sim_throughput', throughput_test, args: '--gtest_filter=-Standby.*', suite: 'sim',
       protocol: 'gtest', timeout: 600)
  test('sim_standby', throughput_test, args: '--gtest_filter=Standby.*', suite: 'cluster',
       protocol: 'gtest', timeout: 600)
endif

if gtest.found() and not sanitized
  crash_sweep_test = executable('crash_sweep_test', files('faults/crash_sweep.cc', 'faults/crash_sweep_test.cc'),
                                link_with: simulation, dependencies: [gtest, jemalloc],
                                kwargs: cold + {'cpp_args': sim_args})
  test('sim_crash_sweep', crash_sweep_test, suite: 'sim', protocol: 'gtest', timeout: 900,
       workdir: meson.project_source_root())
endif

test_programs += {'sim': {
  'link_with': simulation,
  'cpp_args': sim_args,
  'tests': {
    'recoverer': files(
      'lost_source_test.cc',
      'recoverer_test.cc',
    ),
    'sim': files(
      '../../node/simulation/world/disk_test.cc',
      '../../node/simulation/world/faults_test.cc',
      '../../node/simulation/world/network_test.cc',
      'checkers/linearizability_test.cc',
      'cluster/cluster_test.cc',
      'first_read_test.cc',
      'slow_load_test.cc',
    ),
    'stored_upgrade': files('stored_upgrade_test.cc'),
    'undo': files('undo_test.cc'),
  },
}}
