# tools/meson.build compiles these files in its own units, because they share most of their headers.

page_texts = {}
foreach kind : ['html', 'css', 'js']
  page_texts += {kind: import('fs').read('health/page/status.' + kind)}
endforeach
page_files = configure_file(input: 'health/page_files.cc.in', output: 'page_files.cc',
                            configuration: page_texts)

server_sources = [page_files] + files(
  'automatic_start.cc',
  'bootstrap_start.cc',
  'combination_keeper.cc',
  'folder_backup.cc',
  'founding_files.cc',
  'founding_mark.cc',
  'group_watch.cc',
  'health/bottleneck.cc',
  'health/cluster_verdict.cc',
  'health/figures.cc',
  'health/group_summary.cc',
  'health/network_load.cc',
  'health/node_faults.cc',
  'health/node_waits.cc',
  'health/recent_traces.cc',
  'health/second_site.cc',
  'health/status_page.cc',
  'health/stop_risks.cc',
  'health/verdict.cc',
  'members_answer.cc',
  'node_members.cc',
  'node_peers.cc',
  'node_runner.cc',
  'node_start.cc',
  'old_level_check.cc',
  'paired_directories.cc',
  'predecessor.cc',
  'process/log_channel.cc',
  'process/process_log.cc',
  'process/signals.cc',
  'process/sockets.cc',
  'readiness.cc',
  'reporter/checkpoint_watch.cc',
  'reporter/node_counters.cc',
  'reporter/own_status.cc',
  'reporter/status_log.cc',
  'server_process.cc',
  'server_view.cc',
  'state_answer.cc',
  'status/member_list.cc',
  'status/status_json.cc',
  'status_reporter.cc',
  'stored_data.cc',
  'survey/cluster_answers.cc',
  'survey/order_probe.cc',
  'survey/survey.cc',
  'telemetry/heap_statistics.cc',
  'telemetry/http_server.cc',
  'telemetry/metrics.cc',
  'telemetry/metrics_ports.cc',
  'telemetry/request_guard.cc',
  'telemetry/request_proof.cc',
  'telemetry/socket_request.cc',
  'telemetry/telemetry.cc',
)

# Each frame of a backup may pass through this file, so it is optimized.
server_tunnel = files('telemetry/frame_tunnel.cc')

server_tests = files(
  'health/bottleneck_test.cc',
  'health/node_waits_test.cc',
  'health/slow_disk_watch_test.cc',
  'health/verdict_test.cc',
  'reporter/load_estimate_test.cc',
  'reporter/node_counters_test.cc',
  'reporter/own_status_test.cc',
  'reporter/replay_watch_test.cc',
  'reporter/status_log_test.cc',
  'reporter/watches_test.cc',
  'status/status_json_test.cc',
  'telemetry/request_guard_test.cc',
  'telemetry/telemetry_test.cc',
)
