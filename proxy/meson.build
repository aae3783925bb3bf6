# The Redis protocol front end.
proxy_parts = []
foreach name, sources : {
  # These are on the path of every command, and are one part so that their calls are inlined.
  'connections': files(
    'administration/info.cc',
    'cluster/clock_sync.cc',
    'cluster/cluster_time.cc',
    'cluster/partition_budget.cc',
    'cluster/session_pool.cc',
    'cluster/submitter.cc',
    'commands/dispatcher.cc',
    'commands/local_commands.cc',
    'connection/connection.cc',
    'connection/connection_table.cc',
    'connection/listener.cc',
    'connection/reply_memory.cc',
    'connection/reply_queue.cc',
    'health/health_monitor.cc',
    'proxy.cc',
    'proxy_thread.cc',
    'resp/byte_chain.cc',
    'transactions/transaction.cc',
    'transactions/transaction_commands.cc',
  ),
  'administration': files(
    'administration/client_commands.cc',
    'administration/command_statistics.cc',
    'administration/config.cc',
    'administration/server_commands.cc',
    'administration/settings.cc',
    'administration/slow_log.cc',
    'administration/thread_pause.cc',
  ),
  'requests': files(
    'commands/command_errors.cc',
    'commands/command_introspection.cc',
    'commands/parallel_scripts.cc',
    'commands/password.cc',
    'commands/request.cc',
    'resp/reply.cc',
    'resp/resp_parser.cc',
  ),
  'waiting': files(
    'blocking/blocked_commands.cc',
    'blocking/undelivered_elements.cc',
    'cluster/dedicated_sessions.cc',
    'pubsub/hub_client.cc',
    'pubsub/hub_commands.cc',
    'pubsub/publish_throttle.cc',
    'pubsub/subscribers.cc',
  ),
  'sentinel': files(
    'sentinel/proxy_directory.cc',
    'sentinel/sentinel.cc',
    'sentinel/sentinel_queries.cc',
  ),
  'tls': files(
    'tls/tls_context.cc',
    'tls/tls_handshakes.cc',
    'tls/tls_reloader.cc',
    'tls/tls_stream.cc',
  ),
}
  proxy_parts += static_library(name, sources,
                                kwargs: library + {'cpp_args': library['cpp_args'] + release})
endforeach
proxy = static_library('proxy', link_whole: proxy_parts, link_with: statemachine,
                       dependencies: [libssl, libcrypto], kwargs: library)

unit_tests += {
  'proxy': [files(
      'cluster/cluster_time_test.cc',
      'commands/commands_test.cc',
      'commands/password_test.cc',
      'connection/input_buffer_test.cc',
      'connection/reply_queue_test.cc',
      'cluster/cluster_level_test.cc',
      'proxy_test.cc',
      'cluster/clock_sync_test.cc',
      'transactions/watch_test.cc',
      'resp/resp_parser_test.cc',
    ), [proxy]],
  'proxy_administration': [files('administration/administration_test.cc'), [proxy], [], release],
  'proxy_failover': [files('health/health_test.cc', 'sentinel/sentinel_test.cc'), [proxy]],
  'proxy_threads': [files('threads_test.cc'), [proxy]],
  'proxy_waiting': [files('blocking_and_pubsub_test.cc'), [proxy]],
  'tls': [files('tls/tls_test.cc'), [proxy], [libssl, libcrypto]],
}
