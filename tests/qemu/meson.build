if dpdk.found()
  test('qemu', python, args: [files('servers.py'), meson.project_build_root()],
       depends: [annulus, annulus_bench, annulus_sim, libannulus], suite: 'install', timeout: 7200,
       env: python_env)
endif
