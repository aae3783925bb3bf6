# Of the logs, only uring_disk.cc is production's alone: the simulator has a disk of its own.
recovery_sources = {
  'checkpoint': files(
    'store/checkpoint_file.cc',
    'store/checkpoint_format.cc',
    'store/state_loader.cc',
    'import/class_importer.cc',
    'import/old_checkpoint.cc',
    'import/old_sessions.cc',
  ),
  'log': files(
    'log/acceptor_log.cc',
    'log/acceptor_log_reads.cc',
    'log/log_format.cc',
    'log/log_rest.cc',
    'log/log_ring.cc',
    'log/log_scan.cc',
    'log/log_walk.cc',
  ),
  'roles': files(
    'store/checkpointer.cc',
    'recovery_roles.cc',
  ),
}
recovery_parts = []
foreach name, sources : recovery_sources
  recovery_parts += static_library(name, sources, kwargs: library)
endforeach
recovery = static_library('recovery', files(
    'directory.cc',
    'held_file.cc',
    'uring_disk.cc',
    'watched_disk.cc',
  ), link_whole: recovery_parts, link_with: statemachine,
  dependencies: dependency('liburing'), kwargs: library)

unit_tests += {
  'watched_disk': [files('watched_disk_test.cc'), [recovery]],
  'recovery': [files(
      'log/acceptor_log_test.cc',
      'store/checkpoint_file_test.cc',
      'store/checkpointer_test.cc',
      'directory_test.cc',
      'import/old_sessions_test.cc',
      'log/log_crash_test.cc',
      'log/log_damage_test.cc',
      'log/log_rest_test.cc',
      'log/node_log_test.cc',
      'log/shared_sync_test.cc',
      'uring_disk_test.cc',
    ), [recovery]],
}
