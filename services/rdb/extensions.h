// Reads the values of features that Annulus does not have: modules and arrays. FileReader must get
// past them to reach the other keys. RESTORE does not use this.
#pragma once

#include "services/rdb/input.h"

namespace annulus::statemachine::kv::redis::rdb {

/// Reads past what a module has saved. The data describes its own layout.
void skip_module_data(Input& input);

/// Reads past an array of Redis 8.8.
void skip_array(Input& input);

}  // namespace annulus::statemachine::kv::redis::rdb
