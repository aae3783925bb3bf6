# The tests of the cross build; see docs/internals/arm.md. They run under qemu-user, and
# the x86-64 programs that they are compared with are those of the release build.
native = meson.project_source_root() / 'build'
preloaded = shared_module('preloaded', 'multicast_options.cc', kwargs: library)
launchers = {}
# qemu-user only pretends to have large pages: mincore() overruns its buffer then, and DPDK does not
# start. So whole nodes run with them, and of the unit tests only those that give memory back.
foreach name, launch : {
  'emulate': {'PAGE_BYTES': 4096, 'PROGRAM': ''},
  'emulate_large_pages': {'PAGE_BYTES': 65536, 'PROGRAM': ''},
  'annulus': {'PAGE_BYTES': 65536, 'PROGRAM': '"' + annulus.full_path() + '"'},
}
  configure_file(input: 'emulate.in', output: name, configuration: launch + {
    'ROOT': meson.get_external_property('sys_root', '/'),
    'PRELOAD': preloaded.full_path(),
  })
  launchers += {name: meson.current_build_dir() / name}
endforeach

foreach name, unit : unit_tests
  program = unit['program']
  test('emulated_' + name, python,
       args: [files('unit_tests.py'), name, launchers['emulate'], program.full_path(), unit['files']],
       depends: [program, preloaded], suite: 'arm', protocol: 'gtest',
       is_parallel: name != 'embedded', timeout: 1800, env: python_env)
endforeach

foreach name, cases : {'dataplane': 'Pages.*', 'statemachine': 'ReplyWriterTest.*'}
  test('large_pages_' + name, find_program(launchers['emulate_large_pages']),
       args: [unit_tests[name]['program'].full_path(), '--gtest_filter=' + cases],
       depends: [unit_tests[name]['program'], preloaded], suite: 'arm', protocol: 'gtest', timeout: 600)
endforeach

# There are two halves, because two tests run at a time.
foreach part, seeds : {'1': '1..25', '2': '26..50'}
  test('same_seeds_' + part, python,
       args: [files('same_seeds.py'), launchers['emulate'], annulus_sim.full_path(),
              native / 'annulus-sim', seeds],
       depends: [annulus_sim, preloaded], suite: 'arm', timeout: 3600, env: python_env)
endforeach

foreach name, arguments : {
  'emulated_released_log': [files('../cluster/storage/released_log.py'), launchers['annulus']],
  'emulated_released_checkpoints': [files('../cluster/storage/released_checkpoints.py'),
                                    launchers['annulus']],
  'same_arithmetic': [files('same_arithmetic.py'), launchers['annulus'], native / 'annulus'],
  'mixed_cluster': [files('mixed_cluster.py'), launchers['annulus'], native / 'annulus'],
}
  test(name, python, args: arguments, depends: [annulus, preloaded], suite: ['arm', 'cluster'],
       is_parallel: name != 'mixed_cluster', timeout: 2400, env: python_env)
endforeach
