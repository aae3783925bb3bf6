test('packages', python,
     args: [files('packages.py'), meson.project_source_root()], suite: 'install',
     timeout: 900, env: python_env)
test('install', python, args: [files('install.py'), meson.project_build_root(),
                               meson.project_source_root()],
     depends: [annulus, annulus_bench, annulus_sim, libannulus], suite: 'install', timeout: 600,
     env: python_env)
test('debian', python, args: [files('debian.py'), meson.project_build_root(),
                              meson.project_source_root()],
     depends: [annulus, annulus_bench, annulus_sim, libannulus], suite: 'install', timeout: 900,
     env: python_env)
test('debian13', python, args: [files('debian13.py'), meson.project_source_root()],
     suite: 'install', timeout: 3600, env: python_env)
test('units', python, args: [files('units.py'), annulus], suite: 'cluster', timeout: 600,
     env: python_env)
netns = find_program('../cluster/netns.sh')
test('five_servers', netns,
     args: ['6', '1500', python.full_path(), files('five_servers.py'), meson.project_build_root()],
     depends: [annulus, annulus_bench, annulus_sim, libannulus], suite: 'cluster',
     is_parallel: false, timeout: 600, env: python_env)
if dpdk.found()
  test('installed_exchange', netns,
       args: ['--kernel', '4', '4', '1500', python.full_path(), files('exchange.py'),
              meson.project_build_root()],
       depends: [annulus, annulus_bench, annulus_sim, libannulus], suite: 'cluster',
       is_parallel: false, timeout: 600, env: python_env)
endif
# It runs with Debian's Python, whose YAML parser it uses.
test('container', netns,
     args: ['4', '1500', find_program('/usr/bin/python3', 'python3').full_path(),
            files('container.py'), meson.project_build_root()],
     depends: [annulus, annulus_bench, annulus_sim, libannulus], suite: 'install', timeout: 1200,
     env: python_env)
foreach transport, kernel : {'udp': '1 2 3'} + (dpdk.found() ? {'dpdk': '4'} : {})
  test('doctor_multicast_' + transport, netns,
       args: ['--kernel', kernel, '4', '1500', python.full_path(), files('doctor_multicast.py'),
              annulus, transport], suite: 'cluster', timeout: 300, env: python_env)
endforeach
