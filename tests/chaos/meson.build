# The checks go through every command of a run.
chaos_checks = static_library('chaos_checks', files(
  'backup/moments.cc',
  'codec.cc',
  'entities/timer_checks.cc',
  'feature_checks.cc',
  'history.cc',
  'plan.cc',
  'precedence_graph.cc',
  'verify.cc',
  'workload.cc',
), link_with: dataplane, kwargs: warm)

fuse = declare_dependency(dependencies: dependency('fuse3'), compile_args: '-DFUSE_USE_VERSION=31')
faulty_file = static_library('faulty_file', 'faulty_file.cc', link_with: dataplane,
                             dependencies: fuse, kwargs: here)
faulty_file_server = executable('faulty-file', 'faulty_file_main.cc', link_with: faulty_file,
                                kwargs: here)

chaos = static_library('chaos', files(
  'backup/backup_process.cc',
  'backup/restorer.cc',
  'caching_client.cc',
  'chaos_command.cc',
  'clocks.cc',
  'connection.cc',
  'damage.cc',
  'driver.cc',
  'entities/gateways.cc',
  'entities/journal.cc',
  'entities/timer_client.cc',
  'feature_client.cc',
  'growth.cc',
  'injector.cc',
  'load.cc',
  'native_client.cc',
  'network.cc',
  'pipeline.cc',
  'report.cc',
  'run.cc',
  'servers.cc',
  'users/leaving_user.cc',
), link_with: [chaos_checks, faulty_file, tools], dependencies: [cli11, json],
   cpp_args: dpdk.found() ? [] : ['-DANNULUS_WITHOUT_DPDK'], kwargs: cold)

test_programs += {'chaos': {
  'link_with': chaos_checks,
  'tests': {
    'chaos': files(
      'backup/moments_test.cc',
      'codec_test.cc',
      'entities/timer_checks_test.cc',
      'feature_checks_test.cc',
      'plan_test.cc',
      'verify_test.cc',
    ),
  },
}}
