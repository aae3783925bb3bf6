chaos_parts = []
foreach name, sources : {
  'running': files(
    'chaos_command.cc',
    'injector.cc',
    'local_site.cc',
    'mix.cc',
    'run.cc',
    'small_disk.cc',
    'veth_site.cc',
    'watch.cc',
  ),
  'verdicts': files(
    'faults.cc',
    'history.cc',
    'load.cc',
    'redis_load.cc',
    'report.cc',
    'verify.cc',
  ),
}
  chaos_parts += static_library(name, sources, dependencies: [cli11, json],
                                kwargs: here + {'override_options': together + talking})
endforeach
chaos = static_library('chaos', link_whole: chaos_parts, link_with: [bench, history, tools],
                       kwargs: here)

unit_tests += {
  'chaos': [files(
      'faults_test.cc',
      'redis_load_test.cc',
      'verify_test.cc',
    ), [chaos]],
}
