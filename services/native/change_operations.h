// The native operations on the ChangeLog, for the table of operations.
#pragma once

#include "services/native/operation.h"

namespace annulus::statemachine::kv::native {

void log_changes(const Operation& op);
void read_changes(const Operation& op);
void merge_changes(const Merge& merge);

}  // namespace annulus::statemachine::kv::native
