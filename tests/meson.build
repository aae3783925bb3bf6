# The suites say in which builds a test runs; run.py has those and the tiers.
python = find_program('python3')
test('tidy', python, args: files('tidy.py'), suite: 'tidy', timeout: 300)
test('tidy_rules', python, args: files('structure_test.py'), suite: 'unit')
test('interrupted_run', python, args: files('run_test.py'), suite: 'unit', timeout: 120)
test('lint', python, args: [files('lint/lint.py'), meson.project_build_root()],
     suite: 'tidy', timeout: 2400)
test('lint_using', python, suite: 'tidy', timeout: 2400,
     args: [files('lint/lint.py'), meson.project_build_root(), '--unused-using'])
test('docs', python, args: [files('docs.py'), annulus], depends: [annulus_bench, annulus_sim],
     suite: 'tidy')

test('spec', python, args: [files('spec/check.py'), 'small'], suite: 'spec', timeout: 600)
test('spec_large', python, args: [files('spec/check.py'), 'large'], suite: 'spec', timeout: 2400)

# Unit tests stand beside the code, whose folders name them.
# `embedded` wants the machine for itself, as its clusters are to answer soon.
# These also run under ThreadSanitizer.
on_threads = ['dataplane', 'embedded', 'embedded_timers', 'feed', 'image_copy', 'outputs', 'owners',
              'parallel', 'proxy_threads']
# These run a second time against a proxy with several threads; see support/proxy_fixture.h.
with_proxy = ['proxy', 'proxy_administration', 'proxy_failover', 'proxy_waiting', 'tls']
# Not under AddressSanitizer: what parses and prints for people takes longest to compile.
for_people = ['bench', 'call_guard', 'chaos', 'node', 'server', 'tools']
# A program is compiled as one unit. Each of its `tests` runs the cases of some files in a process of
# its own. A program may also name what it links, and more `sources`, `dependencies` and `cpp_args`.
unit_tests = {}
if gtest.found()
  test_main = static_library('test_main', 'support/test_main.cc', dependencies: gtest,
                             kwargs: unoptimized)
endif
foreach program_name, parts : gtest.found() ? test_programs : {}
  sources = []
  suites = {}
  foreach name, test_files : parts['tests']
    # `pauses` counts the calls of memcpy(), which AddressSanitizer replaces by its own.
    suite = (['unit'] + (name in for_people + ['pauses'] ? [] : ['asan']) +
             (name in on_threads ? ['tsan'] : []))
    if get_option('b_sanitize') != 'thread' or name in on_threads + with_proxy
      sources += test_files
      suites += {name: suite}
    endif
  endforeach
  if sources.length() == 0
    continue
  endif
  # The engine's tests drive it with the services, which are built on top of it.
  program = executable(program_name + '_test', sources, parts.get('sources', []),
                       link_with: [parts.get('link_with', services), storage_checks, test_main],
                       dependencies: [gtest, parts.get('dependencies', [])],
                       cpp_args: parts.get('cpp_args', []),
                       kwargs: test_kwargs.get(program_name, unoptimized))
  foreach name, suite : suites
    test_files = parts['tests'][name]
    unit_tests += {name: {'program': program, 'files': test_files}}
    test(name, program, args: test_files, suite: suite, protocol: 'gtest',
         is_parallel: name != 'embedded', timeout: 300)
    if name in with_proxy
      test(name + '_several_threads', program, args: test_files,
           env: {'ANNULUS_TEST_PROXY_THREADS': 'several'}, suite: ['threads', 'tsan'],
           protocol: 'gtest', timeout: 300)
    endif
  endforeach
endforeach

# The unit tests of real files run on the fallback too, unless they need io_uring or use no queue.
without_io_uring = files('without_io_uring.py')
foreach name, cases : {
  'recovery': 'UringDiskTest.*:-*KernelGetsNoThread*:*ThreadsTakeOver*:*SecondProcess*',
  'watched_disk': '*',
}
  if name in unit_tests
    test(name + '_without_io_uring', python,
         args: [without_io_uring, unit_tests[name]['program'], unit_tests[name]['files'],
                '--gtest_filter=' + cases], suite: 'unit', timeout: 300)
  endif
endforeach

# As docs/internals/simulator.md has it, but for sanitizers, with which `annulus` is not built.
test('sim_seeds', sanitized ? annulus_sim : annulus,
     args: sanitized ? ['--seeds', '1..20'] : ['sim', '--seeds', '1..80'], depends: annulus_sim,
     suite: ['sim', 'asan'], timeout: 600)
test('sim_few_seeds', annulus_sim, args: ['--seeds', sanitized ? '41..43' : '41..48'],
     suite: ['sim', 'asan'], timeout: 600)
test('sim_founding', annulus_sim, args: ['--founding', '--seeds', '1..100'], suite: 'sim',
     timeout: 600)
test('sim_clocks', annulus_sim, args: ['--clocks', '--seeds', '1..25'], suite: 'sim', timeout: 600)
test('sim_leases', annulus_sim, args: ['--leases', '--seeds', '1..15'], suite: 'sim', timeout: 600)
test('sim_everything', annulus_sim, args: ['--everything', '--seeds', '1..6'], suite: 'sim',
     timeout: 600)
test('sim_gateways', annulus_sim, args: ['--gateways', '--seeds', '1..8'], suite: 'sim', timeout: 600)
test('sim_tags', annulus_sim, args: ['--tags', '--seeds', '1..6'], suite: 'sim', timeout: 600)
test('sim_liveness', annulus_sim, args: ['--liveness', '--seeds', '1..30'], suite: 'sim',
     timeout: 600)
foreach part : ['1', '2']
  test('sim_planted_' + part, annulus_sim, args: ['--replay-planted', part + '/2'], suite: 'sim',
       timeout: 1800)
endforeach
foreach name, seed : {'dead_replier': '100212830', 'power_cut_after_skip': '2059134887',
                      'slow_last_replica': '3022423113', 'repeated_on_trial': '3846603235',
                      'ordered_at_the_end': '1384196922', 'slow_ring': '2813714079',
                      'lower_local_limit': '258637971', 'frequent_trials': '3860895135',
                      'refused_log': '950736443', 'empty_root': '1843687963',
                      'merge_that_divides': '4281145870', 'stale_read_after_merge': '2258114969',
                      'source_removed': '2175500255', 'refused_rename': '3722391398',
                      'pausing_link': '2493542171', 'source_removed_after_progress': '273334655',
                      'sessions_with_equal_writes': '3790802347'}
  test('sim_' + name, annulus_sim, args: ['--mix', '--seed', seed], suite: 'sim', timeout: 300)
endforeach
test('sim_dispute_at_rest', annulus_sim, args: ['--seed', '151'], suite: 'sim', timeout: 300)
test('sim_exchange', exchange_test, args: ['1', '4'], suite: 'sim', timeout: 300)
test('sim_ledger', ledger_test, args: ['1', '2'], suite: 'sim', timeout: 300)
test('sim_new_field', new_field, suite: 'sim', timeout: 300)
test('sim_determinism', annulus_sim, args: ['--twice', '7'], suite: 'sim', timeout: 300)

# The Python tests below import tests/harness.
python_env = {'PYTHONPATH': meson.current_source_dir()}
subdir('cluster')
foreach name : ['redis_connections', 'redis_differential', 'redis_stream_lag']
  test(name, python, args: [files('proxy' / name + '.py'), annulus, 'dev', '--port', '{port}'],
       suite: 'cluster', is_parallel: name != 'redis_connections', timeout: 300, env: python_env)
endforeach
foreach name, options : {
  'partitions': ['--partitions', '4'],
  'threads': ['--proxy-threads', '3'],
} + (dpdk.found() ? {
  'threads_memif': ['--proxy-threads', '3', '--processes', '--transport', 'memif', '--dir',
                    '{directory}'],
} : {})
  test('redis_differential_' + name, python,
       args: [files('proxy/redis_differential.py'), annulus, 'dev', '--port', '{port}'] + options,
       suite: 'cluster', timeout: 300, env: python_env)
endforeach
foreach name, options : {'': [], '_workers': ['--workers', '0-1'], '_partitions': ['--partitions', '4']}
  test('redis_families' + name, python,
       args: [files('proxy/redis_families.py'), '--', annulus, 'dev', '--port', '{port}'] + options,
       suite: 'cluster', timeout: 600, env: python_env)
  test('valkey_families' + name, python,
       args: [files('proxy/redis_families.py'), '--valkey', '--', annulus, 'dev', '--port', '{port}']
             + options,
       suite: 'cluster', timeout: 600, env: python_env)
endforeach
foreach name : ['redis_introspection', 'valkey_writes']
  test(name, python, args: [files('proxy' / name + '.py'), annulus], suite: 'cluster', timeout: 300,
       env: python_env)
endforeach
foreach name, options : {
  '': [],
  '_workers': ['--workers', '0-1'],
  '_partitions': ['--partitions', '4'],
} + (dpdk.found() ? {'_memif': ['--processes', '--transport', 'memif', '--dir', '{directory}']} : {})
  test('redis_large' + name, python,
       args: [files('proxy/redis_large.py'), annulus, 'dev', '--port', '{port}'] + options,
       suite: 'cluster', is_parallel: false, timeout: 300, env: python_env)
endforeach
test('redis_input_memory', python, args: [files('proxy/redis_input_memory.py'), annulus],
     suite: 'cluster', timeout: 120, env: python_env)
test('redis_debugging', python, args: [files('proxy/redis_debugging.py'), annulus],
     suite: 'cluster', timeout: 300, env: python_env)
test('redis_restarts', python, args: [files('proxy/redis_restarts.py'), annulus],
     suite: 'cluster', is_parallel: false, timeout: 900, env: python_env)
foreach name : ['redis_notifications', 'redis_permissions', 'redis_sentinel', 'redis_users']
  test(name, python, args: [files('proxy' / name + '.py'), annulus], suite: 'cluster', timeout: 300,
       env: python_env)
endforeach
foreach proxy_threads : ['1', '3']
  test('redis_stalled_settings_' + proxy_threads, python, suite: 'cluster', timeout: 300,
       args: [files('proxy/redis_stalled_settings.py'), annulus, proxy_threads], env: python_env)
endforeach
test('redis_tracking', python, args: [files('proxy/redis_tracking.py'), annulus], suite: 'cluster',
     is_parallel: false, timeout: 300, env: python_env)
test('redis_migration', python, args: [files('proxy/redis_migration.py'), annulus],
     suite: 'cluster', timeout: 600, env: python_env)
test('redis_following', python, args: [files('proxy/redis_following.py'), annulus],
     suite: 'cluster', timeout: 600, env: python_env)
test('redis_field_expiry', python, args: [files('proxy/redis_field_expiry.py'), annulus],
     suite: 'cluster', timeout: 600, env: python_env)
test('redis_sources', python, args: [files('proxy/redis_sources.py'), annulus],
     suite: 'cluster', timeout: 600, env: python_env)
test('redis_following_results', python, args: [files('proxy/redis_following_results.py'), annulus],
     suite: 'cluster', timeout: 300, env: python_env)
test('redis_eviction', python, args: [files('proxy/redis_eviction.py'), annulus], suite: 'cluster',
     timeout: 300, env: python_env)
test('redis_full_store', find_program('/usr/bin/python3', 'python3'),
     args: [files('proxy/redis_full_store.py'), annulus], suite: 'cluster', timeout: 300,
     env: python_env)
foreach name, groups : {'': '1', '_groups': '2'}
  test('redis_atomicity' + name, python,
       args: [files('proxy/redis_atomicity.py'), annulus, '--groups', groups], suite: 'cluster',
       timeout: 300, env: python_env)
endforeach
test('redis_tls', python, args: [files('proxy/redis_tls.py'), annulus], suite: 'cluster',
     timeout: 300, env: python_env)
foreach name : ['django', 'node', 'php']
  test('application_' + name, python,
       args: [files('apps/applications.py'), annulus, name], suite: 'cluster', timeout: 120,
       env: python_env)
endforeach
foreach name : ['bullmq', 'bullmq_drain', 'bullmq_full_store', 'celery', 'rq', 'sidekiq', 'socketio',
                'rate_limiter', 'node_cache', 'python_cache']
  test('application_' + name, python,
       args: [files('apps/libraries.py'), annulus, name], suite: 'cluster', timeout: 400,
       env: python_env)
endforeach
test('application_bullmq_threads', python,
     args: [files('apps/libraries.py'), annulus, 'bullmq', '--proxy-threads', '3'],
     suite: 'cluster', timeout: 400, env: python_env)
test('application_job_failures', python, args: [files('apps/job_failures.py'), annulus],
     suite: 'cluster', is_parallel: false, timeout: 900, env: python_env)

subdir('compat')
subdir('install')
subdir('qemu')
subdir('fuzz')
if meson.is_cross_build() and cpu == 'aarch64'
  subdir('arm')
endif
