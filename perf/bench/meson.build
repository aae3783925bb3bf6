# What others do with the same keys.
absl = [dependency('absl_flat_hash_map', required: get_option('tests')),
        dependency('absl_btree', required: get_option('tests'))]
bench_parts = []
foreach name, sources : {
  'btree': files('experiments/btree.cc'),
  'cluster': files(
    'cluster/capacity_model.cc',
    'cluster/cluster_experiment.cc',
    'cluster/cluster_round.cc',
    'cluster/cluster_tables.cc',
    'cluster/comparison.cc',
    'cluster/jobs_experiment.cc',
    'cluster/redis_servers.cc',
    'cluster/reference_cluster.cc',
    'cluster/types_experiment.cc',
  ),
  'experiments': files(
    'bench_command.cc',
    'experiments/checkpoint.cc',
    'experiments/compression.cc',
    'experiments/durable.cc',
    'experiments/experiments.cc',
    'experiments/reads.cc',
    'experiments/ycsb.cc',
  ),
  'faults': files(
    'experiments/catchup.cc',
    'experiments/failover.cc',
    'load/open_loop.cc',
    'experiments/rolling_upgrade.cc',
    'experiments/takeover.cc',
  ),
  'load': files(
    'harness/child.cc',
    'load/content.cc',
    'harness/counter_values.cc',
    'harness/disk_probe.cc',
    'harness/forked.cc',
    'load/key_chooser.cc',
    'load/load.cc',
    'harness/lone_replica.cc',
    'harness/ordered_batches.cc',
    'harness/process_usage.cc',
    'experiments/ordering.cc',
    'experiments/elements.cc',
    'experiments/redis.cc',
    'harness/redis_benchmark.cc',
    'harness/reply_tally.cc',
    'report.cc',
    'experiments/workload.cc',
  ),
  'live': files(
    'live/load_experiment.cc',
    'live/load_plan.cc',
    'live/load_summary.cc',
    'live/native_target.cc',
    'live/redis_target.cc',
    'live/server_reports.cc',
  ),
  'network': files(
    'experiments/backup.cc',
    'experiments/network.cc',
    'experiments/network_run.cc',
    'experiments/security.cc',
    'harness/udp_loss.cc',
  ),
  'restarts': files(
    'harness/durable_server.cc',
    'experiments/endurance.cc',
    'load/mixed_writes.cc',
    'plot.cc',
    'experiments/recovery.cc',
    'load/redis_load.cc',
    'experiments/restart_series.cc',
    'experiments/restart_under_load.cc',
  ),
  'text': files('result_text.cc'),
  'workers': files(
    'confidence.cc',
    'experiments/execution.cc',
    'experiments/execution_run.cc',
    'experiments/execution_scheduling.cc',
    'experiments/partitions.cc',
    'experiments/speculation.cc',
  ),
  'workloads': files(
    'workloads/checked_commands.cc',
    'workloads/ratio_chart.cc',
    'workloads/workload_client.cc',
    'workloads/workload_comparison.cc',
  ),
}
  # These parts set experiments up and report them; the loops that are measured are in the others.
  effort = name in ['cluster', 'experiments', 'faults', 'network', 'text'] ? talking : []
  bench_parts += static_library(name, sources, dependencies: [absl, cli11, json],
                                kwargs: here + {
                                  'override_options': together + effort,
                                  'cpp_args': absl[1].found() ? ['-DANNULUS_ABSL'] : []})
endforeach
bench = static_library('bench', link_whole: bench_parts, link_with: tools,
                       dependencies: [absl, threads], kwargs: here)
# `bench cluster` preloads this into its servers. The compiler must not turn its copy into a memmove.
copy_counter = shared_module('copy_counter', 'harness/copy_counter.cc',
                             cpp_args: ['-fno-builtin', '-U_FORTIFY_SOURCE'], kwargs: here)

unit_tests += {
  'bench': [files(
      'cluster/capacity_model_test.cc',
      'confidence_test.cc',
      'harness/child_test.cc',
      'harness/redis_benchmark_test.cc',
      'live/load_plan_test.cc',
      'live/load_summary_test.cc',
      'live/server_reports_test.cc',
      'load/key_chooser_test.cc',
      'result_text_test.cc',
      'harness/udp_loss_test.cc',
      'workloads/checked_commands_test.cc',
    ), [bench]],
}
