# Experiments of `annulus bench`, tiny: that each ends with a result, never how good it is.
experiments = {
  'execution': ['--keys', '10000', '--rounds', '1', '--commands', '2000',
                '--plot', 'execution.png'],
  'latency': ['--keys', '1000', '--seconds', '0.3', '--warmup', '0.1'],
  'compress': ['--rounds', '1', '--keys', '2000', '--log-mb', '128', '--seconds', '0.1', '--warmup', '0.1'],
  'checkpoint': ['--rounds', '1', '--keys', '2000', '--log-mb', '1024', '--seconds', '0.1',
                 '--sizes-mb', '4', '--sizes-log-mb', '128'],
  'speculation': ['--rounds', '1', '--keys', '2000', '--log-mb', '64', '--seconds', '0.05',
                  '--warmup', '0.01', '--commands', 'ranges,scripts', '--plot', 'speculation.png'],
  'upgrade': ['--rounds', '1', '--transport', 'udp'],
  'backup': ['--rounds', '1', '--keys', '2000', '--seconds', '0.3', '--log-mb', '64',
             '--transport', 'udp'],
  'network': ['--rounds', '1', '--keys', '1000', '--seconds', '0.2', '--warmup', '0.05',
              '--plot', 'network.png'],
  'security': ['--rounds', '1', '--seconds', '0.2', '--warmup', '0.05'],
  'updates': ['--keys', '20000', '--seconds', '0.3', '--warmup', '0.1'],
}
race_client = executable('race_client', 'contest/client.cc', link_with: [bench, tools],
                         dependencies: [optimized_first, allocator, cli11], kwargs: here)
if find_program('redis-server', required: get_option('tests')).found()
  experiments += {'cluster': ['--rounds', '1', '--keys', '2000', '--log-mb', '64', '--seconds', '0.1',
                              '--warmup', '0.02'],
                  'types': ['--rounds', '1', '--pipelines', '1000', '--keys', '100'],
                  'elements': ['--elements', '2000'],
                  'recovery': ['--rounds', '1', '--state-mb', '20', '--log-mb', '128',
                               '--old-batches', '200', '--dependent', '5']}
  test('performance_page', python, args: [files('../tests/performance_page.py'), annulus],
       depends: [annulus_bench, race_client], suite: 'perf', timeout: 900)
endif
test('bench_jobs', python, args: [files('../tests/apps/bench_jobs.py'), annulus],
     depends: annulus_bench, suite: 'perf', timeout: 450, env: python_env)
test('following_lag', python, suite: 'perf', timeout: 450,
     args: [files('following_lag.py'), annulus, '--rounds', '1', '--seconds', '1', '--rate', '2000',
            '--transport', dpdk.found() ? 'memif' : 'udp'])
test('continuous_backup_cost', python, suite: 'perf', timeout: 450,
     args: [files('continuous_backup.py'), annulus, '--rounds', '1', '--seconds', '1',
            '--transport', dpdk.found() ? 'memif' : 'udp'])
test('eviction_comparison', python, suite: 'perf', timeout: 450,
     args: [files('eviction.py'), annulus, '--keys', '10000', '--seconds', '1', '--limit-mb', '8',
            '--sets', '50000', '--rounds', '1', '--transport', dpdk.found() ? 'memif' : 'udp'])
test('script_speedup', python, suite: 'perf', timeout: 450,
     args: [files('script_speedup.py'), annulus, '--rounds', '1', '--scale', '0.05'])
test('race', python, suite: 'perf', timeout: 450, depends: race_client,
     args: [files('../tests/race.py'), annulus, dpdk.found() ? 'udp,dpdk,redis' : 'udp,redis'])
overload_service = executable('overload_service', 'overload_service.cc', dependencies: annulus_dep)
test('overload_goodput', python, suite: 'perf', timeout: 450,
     args: [files('overload.py'), overload_service, '--seconds', '1', '--factors', '2'])
test('overload_price', python, suite: 'perf', timeout: 450,
     args: [files('overload_price.py'), overload_service, '--seconds', '1', '--rounds', '1'])
if dpdk.found()
  test('group_pipeline', python, suite: 'perf', timeout: 450,
       args: [files('group_pipeline.py'), annulus, '--groups', '2', '--pipelines', '4'])
endif
# An experiment waits 300 s for a silent server, and needs time after that to say which one it was.
foreach name, arguments : experiments
  test('bench_' + name, annulus, args: ['bench', name] + arguments, depends: annulus_bench,
       suite: 'perf', timeout: 450)
endforeach
foreach transport : ['udp'] + (dpdk.found() ? ['memif'] : [])
  test('bench_workload_' + transport, annulus, depends: annulus_bench, suite: 'perf', timeout: 300,
       args: ['bench', 'workload', '--transport', transport, '--keys', '2000', '--read', '50',
              '--update', '50', '--seconds', '0.3', '--warmup', '0.1'])
endforeach
if dpdk.found()
  test('bench_emulate', python, args: [files('../tests/emulation.py'), annulus],
       depends: annulus_bench, suite: 'perf', timeout: 450, env: python_env)
  test('bench_papers', python, args: [files('../tests/papers.py'), annulus],
       depends: annulus_bench, suite: 'perf', timeout: 900, env: python_env)
endif
test('bench_workload_workers', annulus, depends: annulus_bench, suite: 'perf', timeout: 300,
     args: ['bench', 'workload', '--workers', '2', '--speculate-writes', 'on', '--keys', '2000',
            '--read', '50', '--update', '50', '--seconds', '0.3', '--warmup', '0.1'])

# Microbenchmarks; each runs briefly as a test, against rot.
google_benchmark = dependency('benchmark', required: get_option('tests'))
# The stores are compared with Abseil's containers.
absl = [dependency('absl_flat_hash_map', required: get_option('tests')),
        dependency('absl_btree', required: get_option('tests'))]
# Debian's Abseil includes <ciso646>, at which the standard library warns.
absl_args = is_gcc ? '-Wno-cpp' : '-Wno-#warnings'
foreach name, parts : {
  'btree': [files('micro/btree_bench.cc'), [services],
            ['--benchmark_filter=keys:100000(/|$)']],
  'command': [files('micro/command_bench.cc'), [services], ['--benchmark_filter=/small']],
  'kv': [files('micro/kv_bench.cc'), [services], ['--benchmark_filter=keys:100000/']],
  'disk': [files('micro/disk_bench.cc'), [replica]],
  'frame': [files('micro/frame_bench.cc'), [consensus]],
  'local': [files('micro/local_bench.cc'), [dataplane]],
  'ordering': [files('micro/ordering_bench.cc'), [consensus]],
  'worker': [files('micro/worker_bench.cc'), [services], ['--benchmark_filter=sessions:64|keys:10000/|client']],
}
  if google_benchmark.found() and absl[0].found() and absl[1].found()
    micro = executable(name + '_bench', parts[0], link_with: parts[1],
                       dependencies: [google_benchmark, threads, absl], cpp_args: absl_args,
                       kwargs: here)
    test(name + '_bench', micro, args: ['--benchmark_min_time=0.001'] + parts.get(2, []),
         suite: 'perf')
  endif
endforeach

# Instruction counts under callgrind. Without valgrind, the script skips the test.
instruction_driver = []
if compiler.has_header('valgrind/callgrind.h')
  subdir('instruction_driver')
endif
test('instructions', python, depends: instruction_driver, suite: 'perf', timeout: 600,
     args: [files('instructions.py'), '--build', meson.project_build_root(), '--smoke'])
if compiler.has_header('valgrind/callgrind.h')
  subdir('script_prices')
  exchange_driver = executable('exchange_driver', files(
      'exchange_bench/cluster_measurements.cc',
      'exchange_bench/main.cc',
      'exchange_bench/plain_comparison.cc',
      'instruction_driver/counted_cluster.cc',
    ), link_with: tools, dependencies: [optimized_first, jemalloc], kwargs: here)
  test('exchange_bench', python, suite: 'perf', timeout: 900,
       args: [files('exchange.py'), '--driver', exchange_driver, '--transport', 'udp',
              '--scale', '0.005'])
  turn_driver = executable('turn_driver', files(
      'instruction_driver/checked_load.cc',
      'instruction_driver/counted_cluster.cc',
      'instruction_driver/workload.cc',
      'turn_driver.cc',
    ), link_with: embed, dependencies: optimized_first, kwargs: here)
  # Every key class splits its first segment within these keys.
  test('longest_turn', python, suite: 'perf', timeout: 600,
       args: [files('longest_turn.py'), '--driver', turn_driver, '--keys', '2000000'])
  foreach command : ['flushdb', 'rename']
    test('longest_turn_' + command, python, suite: 'perf', timeout: 900,
         args: [files('longest_turn.py'), '--driver', turn_driver, '--keys', '1000000',
                '--after', command])
  endforeach
endif
if compiler.has_header('valgrind/callgrind.h') and dpdk.found()
  stepped_cores = shared_module('stepped_cores', 'stepped_cores.cc', kwargs: library)
  test('instructions_cluster', python, depends: [annulus, stepped_cores], suite: 'perf',
       timeout: 900, args: [files('instructions.py'), '--build', meson.project_build_root(),
                            '--case', 'cluster', '--case', 'cluster-8', '--smoke'])
  test('instructions_reads', python, depends: [annulus, stepped_cores], suite: 'perf',
       timeout: 900, args: [files('instructions.py'), '--build', meson.project_build_root(),
                            '--case', 'reads-2', '--case', 'reads-8', '--smoke'])
  test('worker_shares', python, depends: [annulus, stepped_cores], suite: 'perf', timeout: 900,
       args: [files('worker_shares.py'), '--build', meson.project_build_root()])
endif
# It reads the registers of x86-64, and its limits are counts of that architecture's instructions.
if cpu == 'x86_64'
  test('collection_growth',
       executable('collection_growth', 'collection_growth.cc', link_with: services, kwargs: here),
       suite: 'perf', timeout: 1800)
endif
