# The Redis protocol front end.
proxy_parts = []
foreach name, sources : {
  'connections': files(
    'byte_chain.cc',
    'cluster_time.cc',
    'local_commands.cc',
    'partition_room.cc',
    'password.cc',
    'proxy.cc',
    'proxy_administration.cc',
    'proxy_commands.cc',
    'proxy_connections.cc',
    'proxy_level.cc',
    'proxy_replies.cc',
    'proxy_room.cc',
    'proxy_time.cc',
    'proxy_tls.cc',
    'proxy_transactions.cc',
    'proxy_waiting.cc',
    'proxy_watch.cc',
    'server_info.cc',
    'transaction.cc',
  ),
  'administration': files(
    'client_filter.cc',
    'command_statistics.cc',
    'server_commands.cc',
    'settings.cc',
    'slow_log.cc',
  ),
  'requests': files(
    'command_introspection.cc',
    'parallel_scripts.cc',
    'reply.cc',
    'request.cc',
    'request_config.cc',
    'resp_parser.cc',
    'resp_writer.cc',
  ),
  'waiting': files(
    'blocked_commands.cc',
    'hub_commands.cc',
    'hub_member.cc',
    'patient_sessions.cc',
    'publish_throttle.cc',
    'subscribers.cc',
  ),
  'tls': files(
    'tls_context.cc',
    'tls_handshakes.cc',
    'tls_reloader.cc',
    'tls_stream.cc',
  ),
}
  proxy_parts += static_library(name, sources, kwargs: library)
endforeach
proxy = static_library('proxy', link_whole: proxy_parts, link_with: statemachine,
                       dependencies: [libssl, libcrypto], kwargs: library)

unit_tests += {
  'proxy': [files(
      'cluster_time_test.cc',
      'commands_test.cc',
      'password_test.cc',
      'proxy_level_test.cc',
      'proxy_test.cc',
      'proxy_time_test.cc',
      'proxy_watch_test.cc',
      'resp_parser_test.cc',
    ), [proxy]],
  'proxy_administration': [files('proxy_administration_test.cc'), [proxy]],
  'proxy_waiting': [files('proxy_waiting_test.cc'), [proxy]],
  'tls': [files('proxy_tls_test.cc'), [proxy], [libssl, libcrypto]],
}
