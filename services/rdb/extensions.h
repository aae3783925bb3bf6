// Reads the values of features that Annulus does not have: modules, arrays, and expiry times of the
// fields of a hash. FileReader must get past them to reach the other keys. RESTORE does not use
// this.
#pragma once

#include "services/rdb/format.h"
#include "services/rdb/input.h"
#include "services/rdb/value_sink.h"

namespace annulus::statemachine::kv::redis::rdb {

/// Reads past what a module has saved. The data describes its own layout.
void skip_module_data(Input& input);

/// Reads past an array of Redis 8.8.
void skip_array(Input& input);

bool is_expiring_hash(Encoding encoding, Dialect dialect);

/// Redis keeps these encodings after HPERSIST, so the hash is reported as unsupported only if one
/// of its fields does have an expiry time.
void read_expiring_hash(Encoding encoding, Dialect dialect, Input& input, ValueSink& sink);

}  // namespace annulus::statemachine::kv::redis::rdb
