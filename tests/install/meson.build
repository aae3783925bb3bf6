test('packages', python,
     args: [files('packages.py'), meson.project_source_root()], suite: 'install',
     timeout: 900)
test('install', python, args: [files('install.py'), meson.project_build_root(),
                               meson.project_source_root()],
     depends: [annulus, annulus_bench, annulus_sim, libannulus], suite: 'install', timeout: 300)
test('debian', python, args: [files('debian.py'), meson.project_build_root(),
                              meson.project_source_root()],
     depends: [annulus, annulus_bench, annulus_sim, libannulus], suite: 'install', timeout: 900)
