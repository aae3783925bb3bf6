project('annulus', 'cpp', version: '0.8.0', license: 'Apache-2.0', meson_version: '>=1.0',
        default_options: ['buildtype=release', 'warning_level=2', 'b_ndebug=if-release'])

compiler = meson.get_compiler('cpp')
is_gcc = compiler.get_id() == 'gcc'
if not compiler.version().version_compare(is_gcc ? '>=16' : '>=22')
  error('Annulus needs GCC 16, but this is @0@ @1@. Set CXX to it, and use a new build directory.'
        .format(compiler.get_id(), compiler.version()))
endif
# The meson of Debian 12 does not know this value of cpp_std.
add_project_arguments('-std=c++23', language: 'cpp')
if not is_gcc and not meson.is_cross_build()
  # Clang would take the standard library of the system's GCC, which may be older.
  libgcc = run_command(find_program('g++', version: '>=16'), '-print-libgcc-file-name', check: true)
  gcc_directory = '--gcc-install-dir=' + import('fs').parent(libgcc.stdout().strip())
  add_project_arguments(gcc_directory, language: 'cpp')
  add_project_link_arguments(gcc_directory, language: 'cpp')
endif

cpu = host_machine.cpu_family()
default_targets = {'x86_64': 'x86-64-v3', 'aarch64': 'armv8-a+crc'}
if cpu not in default_targets or host_machine.endian() != 'little'
  error('Annulus runs only on x86-64 and little-endian aarch64, but this build is for ' + cpu)
endif
# One -march for every object file. Packages that name their own (libdpdk) come before ours.
target = get_option('march') == 'auto' ? default_targets[cpu] : get_option('march')
march = target == '' ? [] : ['-march=' + target]
if cpu == 'aarch64'
  # Replicas must compute what they do on x86-64, where `char` is signed. Every aarch64 processor
  # can fuse a multiplication with an addition, which rounds differently.
  add_project_arguments('-fsigned-char', '-ffp-contract=off', language: 'cpp')
endif
add_project_arguments(march + ['-Wshadow', '-Wno-missing-field-initializers'], language: 'cpp')
if is_gcc
  # GCC's default heap is too small for our units, so it would collect its garbage too often.
  add_project_arguments('--param=ggc-min-heapsize=500000', language: 'cpp')
endif
# A replica tells builds apart by this note, which only some compilers ask the linker for.
build_id = '-Wl,--build-id'
add_project_link_arguments(build_id, language: 'cpp')
if get_option('fuzz')
  # Coverage of the libraries guides the fuzzer, not only that of its own file.
  add_project_arguments('-fsanitize=fuzzer-no-link', language: 'cpp')
  add_project_link_arguments('-fsanitize=fuzzer-no-link', language: 'cpp')
endif
sanitized = get_option('b_sanitize') != 'none'
sim_args = ['-DANNULUS_SIMULATION', '-DANNULUS_PLANTED=@0@'.format(not sanitized), '-UNDEBUG']
if sanitized
  add_project_arguments(sim_args, '-D_GLIBCXX_ASSERTIONS', language: 'cpp')
  # GCC takes members of std::regex for uninitialised when they are instrumented.
  add_project_arguments(compiler.get_supported_arguments('-Wno-maybe-uninitialized'),
                        language: 'cpp')
endif
if get_option('b_sanitize').contains('undefined')
  # The check of vptr needs RTTI. Code that need not go on after a report compiles sooner.
  add_project_arguments('-fno-sanitize=vptr', '-fno-sanitize-recover=undefined', language: 'cpp')
endif

# What is found below is out of date once packages come or go. A file that is read here is watched:
# ninja configures anew when it has changed.
packages = '/var/lib/dpkg/status'
if import('fs').exists(packages)
  import('fs').read(packages)
endif

alone = not meson.is_subproject()
threads = dependency('threads')
libcrypto = dependency('libcrypto', version: '>=3.0')
# intel-ipsec-mb seals packets faster than OpenSSL, but exists only for x86-64.
has_ipsec_mb = cpu == 'x86_64'
ciphers = [libcrypto]
if has_ipsec_mb
  ciphers += compiler.find_library('IPSec_MB', has_headers: 'intel-ipsec-mb.h')
endif
libssl = dependency('libssl', version: '>=3.0')
# The sanitizers bring allocators of their own.
jemalloc = dependency(get_option('jemalloc') and not sanitized ? 'jemalloc' : '',
                      required: get_option('jemalloc') and not sanitized)
gtest = dependency('gtest_main', main: true, required: get_option('tests'))
release = ['-DANNULUS_RELEASE="' + meson.project_version() + '"']

# The libraries are position-independent, for shared objects that embed them. GCC would therefore not
# inline their functions, in case another object replaces them.
exception_args = ['-fno-rtti', '-fno-semantic-interposition']
library_args = exception_args + '-fno-exceptions'
# The libraries gain from the inlining of -O3. Its other passes serve numeric loops, and take a tenth
# of the compiler's time.
hot_args = is_gcc and get_option('optimization') == '3' ? [
  '-O2', '-fno-schedule-insns2', '--param=early-inlining-insns=14',
  '--param=inline-heuristics-hint-percent=600', '--param=inline-min-speedup=15',
  '--param=max-inline-insns-auto=30', '--param=max-inline-insns-single=200',
] : []
is_optimized = get_option('optimization') != '0'
# Headers take longer to compile than what includes them, so the files of a target share them, and names
# in their anonymous namespaces differ.
together = ['unity=on', 'unity_size=1000']
# statemachine/ and recovery/ are one library, so either name stands for both.
file_by_file = get_option('file_by_file')
if 'statemachine' in file_by_file or 'recovery' in file_by_file
  file_by_file += ['statemachine', 'recovery']
endif
# Folders add to these: the headers that are installed, and the programs of unit tests, which
# tests/meson.build describes.
public_headers = {'': files(
  'annulus/client.h',
  'annulus/cluster.h',
  'annulus/main.h',
  'annulus/service.h',
  'annulus/testing.h',
)}
test_programs = {}

# The layers, each one library or a few, and each built on those before it. The last turn leaves the
# keyword arguments for the programs below. A program of unit tests gets those of its layer.
test_kwargs = {}
foreach layer : ['dataplane', 'consensus', 'statemachine', 'recovery', 'services', 'proxy', 'node',
                 'tools', 'programs']
  unit = layer in file_by_file ? ['unity=off'] : together
  # What all targets have in common: they include by path from here.
  here = {'include_directories': include_directories('.'), 'implicit_include_directories': false,
          'override_options': unit}
  with_exceptions = here + {'cpp_args': exception_args + hot_args}
  library = here + {'cpp_args': library_args + hot_args}
  # Optimizing takes most of the compiler's time. `cold` is for code that does not run for each
  # command, key or byte, and `warm` for code that does, but outside a server.
  # GCC's -Og compiles as quickly as -O0, because it leaves less code to emit. Clang's is its -O1.
  unoptimized = here + {'override_options': unit + 'optimization=0'}
  cold = is_optimized and is_gcc ? here + {'override_options': unit + 'optimization=g'} : unoptimized
  warm = is_optimized ? here + {'override_options': unit + 'optimization=1'} : here
  if layer != 'programs'
    subdir(layer)
  endif
  foreach name, _ : test_programs
    test_kwargs += {name: test_kwargs.get(name, unoptimized)}
  endforeach
endforeach

# What others build with: headers and one archive, found by meson (as a subproject, too), pkg-config
# and CMake.
libannulus = static_library('annulus', install: alone, link_whole: optimized_units + [
  dataplane_dpdk, proxy_administration, embed, remote, data_tools, tools, commit_name,
  simulated_world, service_simulation, storage_checks])
link_order = '-Wl,--undefined=annulus_optimized_units'  # See node/link_order.cc.
annulus_dep = declare_dependency(include_directories: here['include_directories'],
                                 link_with: libannulus, link_args: [link_order, build_id],
                                 dependencies: [jemalloc, threads])
meson.override_dependency('annulus', annulus_dep)
if not alone
  subdir_done()
endif
foreach folder, headers : public_headers
  install_headers(headers, subdir: 'annulus' / folder, preserve_path: true)
endforeach
# libdpdk as a whole would bring every driver into programs that are linked statically: here are the
# libraries that are used, and drivers are found when the program starts.
dpdk_libraries = ['-lrte_ethdev', '-lrte_mbuf', '-lrte_mempool', '-lrte_timer', '-lrte_telemetry',
                  '-lrte_eal']
if dpdk.found() and dpdk.version().version_compare('>=23.11')
  dpdk_libraries += '-lrte_log'
endif
import('pkgconfig').generate(
  name: 'annulus', description: 'State-machine replication by Ring Paxos', subdirs: 'annulus',
  requires: ['libcrypto', 'liblz4', 'liblzf', 'libmicrohttpd', 'libssl', 'liburing', 'libzstd',
             'mpfr', 'ncurses', 'tomlplusplus'],
  variables: {'allocator': jemalloc.found() ? '-ljemalloc' : '-lc'},
  libraries: ['-L${libdir}', link_order, build_id, '-lannulus', '-Wl,--as-needed',
              '${allocator}'] +
             (has_ipsec_mb ? ['-lIPSec_MB'] : []) + (dpdk.found() ? dpdk_libraries : []) + ['-pthread'],
  extra_cflags: '-pthread')
install_data('tools/annulus-config.cmake', install_dir: get_option('libdir') / 'cmake/annulus')

# The programs, and what they have beside the library.
subdir('tests/history')
subdir('perf/bench')
subdir('tests/chaos')
subdir('tests/sim')
allocator = declare_dependency(dependencies: jemalloc,
                               sources: jemalloc.found() ? files('tools/cli/faketime_fallback.cc') : [])
annulus = executable('annulus', 'tools/cli/main.cc', link_with: tools,
                     dependencies: [optimized_first, allocator], install: true, kwargs: here)
annulus_bench = executable('annulus-bench', 'perf/bench/main.cc', link_with: [tools, bench, chaos],
                           dependencies: [optimized_first, allocator], install: true, kwargs: here)
annulus_sim = executable('annulus-sim', 'tests/sim/main.cc', link_with: simulation, install: true,
                         dependencies: allocator, kwargs: here + {'cpp_args': sim_args})

subdir('tools/example')
subdir('tests')
subdir('perf')
