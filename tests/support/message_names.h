// The names of the message types, for the output of tests and of the simulator.
#pragma once

#include <cstddef>
#include <iterator>

#include "consensus/wire/messages.h"

namespace annulus::consensus {

inline const char* to_string(MessageType type) {
  static constexpr const char* kNames[] = {"none",
                                           "submit",
                                           "submit_ack",
                                           "phase1a",
                                           "phase1b",
                                           "phase2a",
                                           "phase2b",
                                           "decision",
                                           "reject",
                                           "pull",
                                           "value",
                                           "trimmed",
                                           "learner_status",
                                           "reply",
                                           "query",
                                           "pre_vote",
                                           "pre_vote_answer",
                                           "configuration",
                                           "join",
                                           "change",
                                           "state_ask",
                                           "state_manifest",
                                           "state_pull",
                                           "state_chunk",
                                           "greeting",
                                           "greeting_answer",
                                           "held",
                                           "hold",
                                           "read",
                                           "index_ask",
                                           "index_answer",
                                           "stale_read",
                                           "stale_reply",
                                           "retired",
                                           "retired",
                                           "retired",
                                           "submit_probe",
                                           "history_ask",
                                           "history_answer",
                                           "state_hash",
                                           "support_ask",
                                           "support_answer",
                                           "listen",
                                           "hints",
                                           "reply_pull",
                                           "reply_chunk",
                                           "query_done",
                                           "clock_ask",
                                           "clock_answer",
                                           "lease_ask",
                                           "lease_answer",
                                           "successor_ask",
                                           "successor_answer",
                                           "backup_ask",
                                           "backup_answer",
                                           "survivor",
                                           "busy_ask",
                                           "busy_answer",
                                           "client_report",
                                           "trace",
                                           "follow",
                                           "follow_answer",
                                           "standby_value"};
  static_assert(std::size(kNames) == kMessageTypeLast + 1);
  const auto index = static_cast<std::size_t>(type);
  return index <= kMessageTypeLast ? kNames[index] : "unknown";
}

}  // namespace annulus::consensus
