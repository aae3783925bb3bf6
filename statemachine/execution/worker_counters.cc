#include "statemachine/execution/worker_counters.h"

#include "dataplane/counter_names.h"

COUNTER_NAMES(statemachine::WorkerCounter, "executed", "runs", "reads_skipped", "atomic_groups",
              "malformed_commands", "reply_streams", "reply_frames", "local_reply_streams",
              "reply_ring_full", "reply_drop_no_buffer", "replies_offered", "answers_dropped",
              "early", "answered_early", "rolled_back", "values", "commands", "raced", "routed",
              "meetings", "divided", "repeated", "too_early", "refused_stale",
              "refused_beyond_window", "refused_no_session", "drop_malformed_value", "packed",
              "refused_packed", "sessions_opened", "sessions_refused", "sessions_closed",
              "sessions_expired", "expiry_proposals", "answer_bytes", "queries", "queries_answered",
              "queries_unanswered", "reads", "reads_bypassing", "state_hashes", "states_copied",
              "states_installed", "saves_given_up", "unsaved_services", "pieces", "long_commands",
              "sections", "section_runs", "exclusive", "guessed", "escaped", "all_waited",
              "all_waited_ns", "awaited", "owners_moved", "again", "divisions", "cannot_merge",
              "partitions_held", "feature_level", "classes_missing", "commands_waiting",
              "run_before_tail", "run_while_loading", "stored_while_waiting",
              "run_on_partial_state");
