dataplane_sources = {
  'auth': files(
    'auth/admission.cc',
    'auth/authenticated_transport.cc',
    'auth/cipher.cc',
    'auth/envelope.cc',
    'auth/key_schedule.cc',
    'auth/keyring.cc',
    'auth/packet_key.cc',
    'auth/refusals.cc',
    'auth/sealer.cc',
    'auth/sender_table.cc',
  ),
  'cores': files(
    'buffer.cc',
    'clock.cc',
    'core_loop.cc',
    'core_map.cc',
    'counters.cc',
    'cpu_quota.cc',
    'contention_detector.cc',
    'idle_backoff.cc',
    'mapping.cc',
    'memory_releaser.cc',
    'page_toucher.cc',
    'pages.cc',
    'result.cc',
    'stage.cc',
  ),
  'hash_wide': files(  # alone: nothing that others share may be compiled for the wide target
    'hash_wide.cc',
  ),
  'hosts': files(
    'hosts/host_id.cc',
    'hosts/host_table.cc',
    'hosts/host_transport.cc',
    'hosts/resolver.cc',
    'hosts/socket_address.cc',
  ),
  'link': files(
    'link/receiver_set.cc',
    'link/congestion.cc',
    'link/drain_schedule.cc',
    'link/link_table.cc',
    'link/link_transport.cc',
    'link/packet.cc',
    'link/packet_writer.cc',
    'link/reassembly.cc',
    'link/receiver.cc',
    'link/recipient.cc',
    'link/send_queue.cc',
    'link/sender.cc',
    'link/shortcut.cc',
  ),
  'transport': files(
    'frame.cc',
    'hash.cc',
    'local/local_transport.cc',
    'transport.cc',
    'transport_stage.cc',
    'udp/udp_socket.cc',
    'udp/udp_transport.cc',
  ),
}
# This file is compiled with exceptions, because it catches those of std::thread.
thread_starter = static_library('threads', 'threads.cc', kwargs: here)
dataplane_parts = [thread_starter]
foreach name, sources : dataplane_sources
  dataplane_parts += static_library(name, sources, kwargs: library)
endforeach
dataplane = static_library('dataplane', link_whole: dataplane_parts,
                           dependencies: [ciphers, threads], kwargs: library)
subdir('dpdk')

public_headers += {'dataplane': files(
  'buffer.h',
  'clock.h',
  'counters.h',
  'frame.h',
  'hash.h',
  'local/local_transport.h',
  'result.h',
  'spsc_ring.h',
  'stage.h',
  'transport.h',
  'wire_int.h',
)}

unit_tests += {
  'dataplane': [files(
      'buffer_test.cc',
      'clock_test.cc',
      'core_loop_test.cc',
      'core_map_test.cc',
      'counters_test.cc',
      'cpu_quota_test.cc',
      'contention_detector_test.cc',
      'frame_test.cc',
      'hash_test.cc',
      'hosts/host_id_test.cc',
      'hosts/host_transport_test.cc',
      'local/local_transport_test.cc',
      'memory_releaser_test.cc',
      'pages_test.cc',
      'result_test.cc',
      'spsc_ring_test.cc',
      'transport_stage_test.cc',
      'transport_test.cc',
      'udp/udp_transport_test.cc',
      'wire_int_test.cc',
    ), [dataplane]],
  'auth': [files(
      'auth/authenticated_transport_test.cc',
      'auth/cipher_test.cc',
      'auth/keyring_test.cc',
      'auth/replay_window_test.cc',
    ), [dataplane]],
  'idle_backoff': [files('idle_backoff_test.cc'), [dataplane]],
  'link': [files(
      'link/receiver_set_test.cc',
      'link/congestion_test.cc',
      'link/drain_schedule_test.cc',
      'link/imperfect_path_test.cc',
      'link/link_transport_test.cc',
      'link/recipient_test.cc',
      'link/reorder_window_test.cc',
    ), [dataplane]],
}
