# Of the logs, only uring_disk.cc is production's alone: the simulator has a disk of its own.
recovery_sources = {
  'archive': files(
    'archive/archive.cc',
    'archive/archive_log.cc',
    'archive/archive_writer.cc',
    'archive/full_backups.cc',
  ),
  'import': files(
    'import/class_importer.cc',
    'import/old_checkpoint.cc',
    'import/old_format.cc',
    'import/old_sessions.cc',
    'store/state_file.cc',
  ),
  'store': files(
    'store/catalog.cc',
    'store/extent_writer.cc',
    'store/image_writer.cc',
    'store/root_writer.cc',
    'store/scrubber.cc',
    'store/shrinker.cc',
    'store/upgrade_images.cc',
    'store/space_map.cc',
    'store/store.cc',
    'store/store_disk.cc',
    'store/store_format.cc',
  ),
  'log': files(
    'log/acceptor_log.cc',
    'log/log_reader.cc',
    'log/log_extent.cc',
    'log/log_format.cc',
    'log/log_rest.cc',
    'log/log_ring.cc',
    'log/log_scan.cc',
    'log/log_walk.cc',
  ),
  'roles': files(
    'loader/load_plan.cc',
    'loader/loader.cc',
    'loader/group_merger.cc',
    'loader/recoverer.cc',
    'loader/root_sources.cc',
    'store/checkpointer.cc',
    'transfer/peer.cc',
    'transfer/state_server.cc',
    'transfer/value_log.cc',
    'recovery_roles.cc',
  ),
}
recovery_parts = []
foreach name, sources : recovery_sources
  recovery_parts += static_library(name, sources, kwargs: library)
endforeach
recovery_parts += static_library('backup', files(
    'backup/backup.cc',
    'backup/backup_file.cc',
    'backup/backup_writer.cc',
    'backup/group_root.cc',
    'backup/loaded_backup.cc',
    'backup/manifest.cc',
    'backup/restored_store.cc',
  ), kwargs: library)
recovery = static_library('recovery', files(
    'directory.cc',
    'file_calls.cc',
    'held_file.cc',
    'thread_queue.cc',
    'uring_disk.cc',
    'uring_queue.cc',
    'watched_disk.cc',
  ), link_whole: recovery_parts, link_with: statemachine,
  dependencies: dependency('liburing'), kwargs: library)

unit_tests += {
  'archive': [files('archive/archive_test.cc', 'log/log_backup_test.cc'), [recovery]],
  'watched_disk': [files('watched_disk_test.cc'), [recovery]],
  'store': [files(
      'loader/load_plan_test.cc',
      'loader/loader_test.cc',
      'store/cheaper_writes_test.cc',
      'store/large_class_test.cc',
      'store/space_map_test.cc',
      'store/store_test.cc',
    ), [recovery]],
  'backup': [files('backup/backup_test.cc', 'transfer/backup_marker_test.cc'), [recovery]],
  'pauses': [files('store/pauses_test.cc'), [recovery],
             declare_dependency(link_args: '-Wl,--wrap=memcpy,--wrap=memmove')],
  'recovery': [files(
      'log/acceptor_log_test.cc',
      'transfer/peer_test.cc',
      'transfer/value_log_test.cc',
      'directory_test.cc',
      'import/old_sessions_test.cc',
      'log/log_crash_test.cc',
      'log/log_damage_test.cc',
      'log/log_extent_test.cc',
      'log/log_rest_test.cc',
      'log/node_log_test.cc',
      'log/shared_sync_test.cc',
      'uring_disk_test.cc',
    ), [recovery]],
}
