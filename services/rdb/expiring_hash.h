// Reads the encodings of a hash whose fields can have expiry times. Redis 7.4 has four, and Valkey
// 9 has one of its own under the same number as Redis's first.
#pragma once

#include "services/rdb/format.h"
#include "services/rdb/input.h"
#include "services/rdb/value_sink.h"

namespace annulus::statemachine::kv::redis::rdb {

/// Redis keeps these encodings after HPERSIST, so it may be that no field expires.
bool is_expiring_hash(Encoding encoding, Dialect dialect);

/// Does what read_value() does for the other encodings.
void read_expiring_hash(Encoding encoding, Dialect dialect, Input& input, ValueSink& sink);

}  // namespace annulus::statemachine::kv::redis::rdb
