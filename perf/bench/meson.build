# What others do with the same keys.
absl = [dependency('absl_flat_hash_map', required: get_option('tests')),
        dependency('absl_btree', required: get_option('tests'))]
bench_args = {'dependencies': [absl, cli11, json, threads],
              'cpp_args': absl[1].found() ? ['-DANNULUS_ABSL'] : []}
# These files have the loops that are measured.
bench_loads = static_library('bench_loads', files(
  'emulation/exchange_load.cc',
  'experiments/btree.cc',
  'experiments/catchup.cc',
  'experiments/execution_run.cc',
  'experiments/execution_scheduling.cc',
  'experiments/failover.cc',
  'experiments/ordering.cc',
  'experiments/restart_series.cc',
  'experiments/rolling_upgrade.cc',
  'experiments/takeover.cc',
  'experiments/workload.cc',
  'harness/lone_replica.cc',
  'harness/ordered_batches.cc',
  'harness/reply_tally.cc',
  'live/native_target.cc',
  'live/redis_target.cc',
  'load/content.cc',
  'load/key_chooser.cc',
  'load/load.cc',
  'load/mixed_writes.cc',
  'load/open_loop.cc',
  'load/redis_load.cc',
  'workloads/checked_commands.cc',
  'workloads/workload_client.cc',
), kwargs: here + bench_args)

# The emulation's servers run on DPDK's ports.
emulation = static_library('emulation', files(
  'emulation/emulated_cores.cc',
  'emulation/emulated_disk.cc',
), dpdk.found() ? files(
  'emulation/emulated_cluster.cc',
  'emulation/emulated_network.cc',
  'emulation/emulated_server.cc',
  'emulation/emulation.cc',
  'emulation/native_load.cc',
  'emulation/pipeline_load.cc',
  'emulation/turn_timer.cc',
) : files('emulation/absent.cc'), link_with: dpdk.found() ? software_card : [], kwargs: warm + bench_args)

# These files set experiments up and report them.
bench = static_library('bench', files(
  'bench_command.cc',
  'cluster/cluster_experiment.cc',
  'cluster/cluster_round.cc',
  'cluster/cluster_tables.cc',
  'cluster/comparison.cc',
  'cluster/jobs_experiment.cc',
  'cluster/redis_servers.cc',
  'cluster/reference_cluster.cc',
  'cluster/types_experiment.cc',
  'confidence.cc',
  'experiments/backup.cc',
  'experiments/checkpoint.cc',
  'experiments/compression.cc',
  'experiments/durable.cc',
  'experiments/elements.cc',
  'experiments/emulate.cc',
  'experiments/endurance.cc',
  'experiments/execution.cc',
  'experiments/experiments.cc',
  'experiments/network.cc',
  'experiments/network_run.cc',
  'experiments/partitions.cc',
  'experiments/reads.cc',
  'experiments/recovery.cc',
  'experiments/redis.cc',
  'experiments/restart_under_load.cc',
  'experiments/security.cc',
  'experiments/speculation.cc',
  'experiments/ycsb.cc',
  'harness/child.cc',
  'harness/counter_values.cc',
  'harness/disk_probe.cc',
  'harness/durable_server.cc',
  'harness/forked.cc',
  'harness/process_usage.cc',
  'harness/redis_benchmark.cc',
  'harness/udp_loss.cc',
  'live/load_experiment.cc',
  'live/load_plan.cc',
  'live/load_summary.cc',
  'live/server_reports.cc',
  'plot.cc',
  'report.cc',
  'result_text.cc',
  'workloads/ratio_chart.cc',
  'workloads/workload_comparison.cc',
), link_with: [bench_loads, emulation, tools], kwargs: cold + bench_args)

# `bench cluster` preloads this into its servers. The compiler must not turn its copy into a memmove.
copy_counter = shared_module('copy_counter', 'harness/copy_counter.cc',
                             cpp_args: ['-fno-builtin', '-U_FORTIFY_SOURCE'], kwargs: here)

test_programs += {'bench': {
  'link_with': bench,
  'tests': {
    'bench': files(
      'confidence_test.cc',
      'emulation/emulated_cores_test.cc',
      'harness/child_test.cc',
      'harness/redis_benchmark_test.cc',
      'harness/udp_loss_test.cc',
      'live/load_plan_test.cc',
      'live/load_summary_test.cc',
      'live/server_reports_test.cc',
      'load/key_chooser_test.cc',
      'result_text_test.cc',
      'workloads/checked_commands_test.cc',
    ),
  },
}}
