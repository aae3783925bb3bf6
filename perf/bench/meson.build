# What others do with the same keys.
absl = [dependency('absl_flat_hash_map', required: get_option('tests')),
        dependency('absl_btree', required: get_option('tests'))]
bench_parts = []
foreach name, sources : {
  'experiments': files(
    'bench_command.cc',
    'btree.cc',
    'checkpoint.cc',
    'compression.cc',
    'durable.cc',
    'experiments.cc',
    'reads.cc',
    'ycsb.cc',
  ),
  'faults': files(
    'catchup.cc',
    'failover.cc',
    'open_loop.cc',
    'rolling_upgrade.cc',
    'takeover.cc',
  ),
  'load': files(
    'child.cc',
    'content.cc',
    'counter_values.cc',
    'disk_probe.cc',
    'forked.cc',
    'key_chooser.cc',
    'load.cc',
    'lone_replica.cc',
    'ordered_batches.cc',
    'ordering.cc',
    'elements.cc',
    'redis.cc',
    'reply_tally.cc',
    'report.cc',
    'workload.cc',
  ),
  'network': files(
    'backup.cc',
    'network.cc',
    'network_run.cc',
    'security.cc',
    'udp_loss.cc',
  ),
  'restarts': files(
    'durable_server.cc',
    'endurance.cc',
    'mixed_writes.cc',
    'plot.cc',
    'recovery.cc',
    'redis_load.cc',
    'restart_series.cc',
    'restart_under_load.cc',
  ),
  'workers': files(
    'execution.cc',
    'execution_run.cc',
    'execution_scheduling.cc',
    'partitions.cc',
    'speculation.cc',
    'speculation_run.cc',
  ),
}
  bench_parts += static_library(name, sources, version, dependencies: [absl, cli11, json],
                                kwargs: here + {
                                  'cpp_args': absl[1].found() ? ['-DANNULUS_ABSL'] : []})
endforeach
bench = static_library('bench', link_whole: bench_parts, link_with: tools,
                       dependencies: [absl, threads], kwargs: here)

unit_tests += {
  'bench': [files(
      'child_test.cc',
      'key_chooser_test.cc',
      'udp_loss_test.cc',
    ), [bench]],
}
