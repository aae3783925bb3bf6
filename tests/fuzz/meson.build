# Fuzz targets, one a parser: each runs for a few seconds as a test.
if get_option('fuzz')
  foreach name, parts : {
    'auth': [files('auth_fuzz.cc'), [dataplane]],
    'backup': [files('backup_fuzz.cc'), [replica]],
    'batch': [files('batch_fuzz.cc'), [services]],
    'command_file': [files('command_file_fuzz.cc', '../../perf/bench/load/command_file.cc'),
                     [dataplane]],
    'config': [files('config_fuzz.cc', '../../node/config/toml_limits.cc'), [dataplane_dpdk]],
    'entity': [files('entity_fuzz.cc'), [services]],
    'frame': [files('frame_fuzz.cc'), [consensus]],
    'glob': [files('glob_fuzz.cc'), [services]],
    'btree': [files('btree_fuzz.cc'), [services]],
    'packet': [files('packet_fuzz.cc'), [dataplane_dpdk]],
    'host': [files('host_fuzz.cc'), [dataplane]],
    'kv': [files('kv_fuzz.cc'), [services]],
    'link': [files('link_fuzz.cc'), [dataplane]],
    'log': [files('log_fuzz.cc'), [replica]],
    'lua': [files('lua_fuzz.cc'), [services]],
    'old_sessions': [files('old_sessions_fuzz.cc'), [replica]],
    'placement': [files('placement_fuzz.cc', '../../tools/cli/doctor/placement.cc'),
                  [dataplane_dpdk]],
    'quoting': [files('quoting_fuzz.cc'), [dataplane]],
    'settings': [files('settings_fuzz.cc'), [proxy, proxy_administration]],
    'snapshot': [files('snapshot_fuzz.cc', '../../tools/cli/migrate/snapshot_replies.cc'),
                 [dataplane]],
    'status': [files('status_fuzz.cc', '../../node/server/status/member_list.cc',
                     '../../node/server/status/status_json.cc'), [embed]],
    'store': [files('store_fuzz.cc'), [services]],
    'tag_rules': [files('tag_rules_fuzz.cc'), [services]],
    'request': [files('request_fuzz.cc', '../../node/config/program_name.cc', '../../node/config/secret_file.cc',
                      '../../node/server/telemetry/request_guard.cc'), [dataplane]],
    'rdb': [files('rdb_fuzz.cc'), [services]],
    'resp': [files('resp_fuzz.cc'), [proxy, proxy_administration]],
  }
    target = executable(name + '_fuzz', parts[0], link_with: parts[1],
                        link_args: '-fsanitize=fuzzer', kwargs: here + {
                          'cpp_args': '-fsanitize=fuzzer'})
    # Its own exit status for a crash, 77, would count as skipped.
    test(name + '_fuzz', target,
         args: ['-max_total_time=8', '-verbosity=0', '-error_exitcode=1'], suite: 'fuzz')
  endforeach
endif
