directory_hashes = executable('directory_hashes', 'directory_hashes.cc', dependencies: annulus_dep)
test('compat_samples', python, args: [files('samples.py'), annulus, directory_hashes],
     suite: 'compat', timeout: 1800, env: python_env)
test('compat_examples', python, args: [files('examples.py'), meson.project_build_root()],
     depends: [annulus, annulus_bench, annulus_sim, libannulus], suite: 'compat',
     timeout: 900, env: python_env)
test('compat_exchange', python,
     args: [files('exchange_sample.py'), exchange_server, exchange_gateway], suite: 'compat',
     timeout: 600, env: python_env)
# The first run of these also compiles a release.
test('compat_older_peer', python, args: [files('older_peer.py'), annulus], suite: 'compat',
     timeout: 3600, env: python_env)
test('compat_older_volumes', python, args: [files('older_volumes.py'), annulus], suite: 'compat',
     timeout: 3600, env: python_env)
test('compat_rolling_upgrade', python,
     args: [files('rolling_upgrade.py'), annulus, dpdk.found() ? 'memif' : 'udp'],
     suite: 'compat', is_parallel: false, timeout: 3600, env: python_env)
test('compat_growing', find_program('/usr/bin/python3', 'python3'),
     args: [files('../apps/growing.py'), annulus, '200'], suite: 'compat', is_parallel: false,
     timeout: 3600, env: python_env)
