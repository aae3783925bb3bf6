# The Redis protocol front end.
proxy_parts = []
foreach name, sources : {
  'connections': files(
    'resp/byte_chain.cc',
    'cluster/cluster_time.cc',
    'commands/local_commands.cc',
    'cluster/partition_budget.cc',
    'commands/password.cc',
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
    'administration/info.cc',
    'transactions/transaction.cc',
  ),
  'administration': files(
    'administration/client_commands.cc',
    'administration/command_statistics.cc',
    'administration/server_commands.cc',
    'administration/settings.cc',
    'administration/slow_log.cc',
  ),
  'requests': files(
    'commands/command_introspection.cc',
    'commands/parallel_scripts.cc',
    'resp/reply.cc',
    'commands/request.cc',
    'commands/request_config.cc',
    'resp/resp_parser.cc',
  ),
  'waiting': files(
    'blocking/blocked_commands.cc',
    'pubsub/hub_commands.cc',
    'pubsub/hub_client.cc',
    'cluster/dedicated_sessions.cc',
    'pubsub/publish_throttle.cc',
    'pubsub/subscribers.cc',
  ),
  'tls': files(
    'tls/tls_context.cc',
    'tls/tls_handshakes.cc',
    'tls/tls_reloader.cc',
    'tls/tls_stream.cc',
  ),
}
  proxy_parts += static_library(name, sources, kwargs: library)
endforeach
proxy = static_library('proxy', link_whole: proxy_parts, link_with: statemachine,
                       dependencies: [libssl, libcrypto], kwargs: library)

unit_tests += {
  'proxy': [files(
      'cluster/cluster_time_test.cc',
      'commands/commands_test.cc',
      'commands/password_test.cc',
      'cluster/cluster_level_test.cc',
      'proxy_test.cc',
      'cluster/clock_sync_test.cc',
      'transactions/watch_test.cc',
      'resp/resp_parser_test.cc',
    ), [proxy]],
  'proxy_administration': [files('administration/administration_test.cc'), [proxy]],
  'proxy_waiting': [files('blocking_and_pubsub_test.cc'), [proxy]],
  'tls': [files('tls/tls_test.cc'), [proxy], [libssl, libcrypto]],
}
