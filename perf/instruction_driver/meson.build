# perf/instructions.py also copies this folder into older commits, so it uses only their variables.
instruction_driver = executable('instruction_driver', files(
    'checked_load.cc',
    'counted_cluster.cc',
    'main.cc',
    'workload.cc',
  ), link_with: embed, dependencies: get_variable('optimized_first', []), kwargs: here)
