consensus_sources = {
  'acceptor': files(
    'acceptor.cc',
    'acceptor_durable.cc',
    'acceptor_membership.cc',
    'acceptor_repair.cc',
    'acceptor_retention.cc',
    'anchor_lookup.cc',
    'assembly.cc',
    'history_check.cc',
    'order_history.cc',
  ),
  'coordinator': files(
    'candidate.cc',
    'coordinator.cc',
    'coordinator_membership.cc',
    'coordinator_phase1.cc',
    'credit.cc',
    'election.cc',
    'membership.cc',
    'submit_streams.cc',
  ),
  'learner': files(
    'learner.cc',
    'proposer.cc',
    'read_index.cc',
    'reader.cc',
    'repliers.cc',
    'reply_timer.cc',
    'state_comparison.cc',
  ),
  'node': files(
    'greeter.cc',
    'learner_node.cc',
    'messages.cc',
    'node.cc',
    'node_membership.cc',
    'node_queries.cc',
    'node_deliveries.cc',
    'node_upkeep.cc',
    'port.cc',
    'ring.cc',
    'route.cc',
  ),
}
consensus_parts = []
foreach name, sources : consensus_sources
  consensus_parts += static_library(name, sources, kwargs: library)
endforeach
consensus = static_library('consensus', link_whole: consensus_parts, link_with: dataplane,
                           kwargs: library)

public_headers += {'consensus': files(
  'client_counters.h',
  'ring.h',
  'types.h',
)}

unit_tests += {
  'consensus': [files(
      'acceptor_durable_test.cc',
      'acceptor_repair_test.cc',
      'acceptor_restored_test.cc',
      'acceptor_test.cc',
      'assembly_test.cc',
      'candidate_test.cc',
      'coordinator_durable_test.cc',
      'coordinator_full_log_test.cc',
      'coordinator_phase1_test.cc',
      'coordinator_test.cc',
      'credit_test.cc',
      'election_test.cc',
      'floor_test.cc',
      'history_check_test.cc',
      'log_pace_test.cc',
      'greeter_test.cc',
      'learner_place_test.cc',
      'learner_test.cc',
      'membership_test.cc',
      'partitions_test.cc',
      'messages_test.cc',
      'node_test.cc',
      'port_test.cc',
      'proposer_overtaken_test.cc',
      'proposer_replies_test.cc',
      'proposer_test.cc',
      'read_index_test.cc',
      'reader_test.cc',
      'ring_test.cc',
      'state_comparison_test.cc',
      'submit_streams_test.cc',
    ), [consensus]],
}
