#include "consensus/stages/node_reporting.h"

#include "dataplane/counter_names.h"

COUNTER_NAMES(consensus::NodeCounter, "redirects", "drop_no_coordinator", "drop_not_for_us",
              "drop_unknown_peer", "drop_no_member", "drop_other_epoch", "drop_unsettled",
              "configurations", "joins_asked", "joins_seen", "changes_refused", "replies_sent",
              "queries_received", "drop_query_no_memory", "proposals_sent", "drop_proposal",
              "drop_query_without_state", "upkeep_cycles", "drop_other_history",
              "drop_unconfirmed_reply");

COUNTER_NAMES(consensus::OrderFigure, "coordinator", "coordinates", "decided_instance",
              "delivered_instance", "recovering", "floor_instance", "log_free_bytes",
              "log_full_percent", "floor_held_by", "log_stalled_seconds", "route", "clock_ahead_ms",
              "clock_behind_ms", "clock_skew_seconds", "falling_behind", "backup_age_ms",
              "backup_gaps", "backup_failures");
