// For tests of services: copy_fault() finds state that copies of a service lack, before replicas or
// the disk do. storage_fault() does that for a service with a ClassStorage.
//
//   const std::string fault = annulus::copy_fault<Seats>({"12 Ada", "12 Bob", "12"});
//   if (!fault.empty()) ...                    // says what, and how to mend it
#pragma once

#include "annulus/service.h"
#include "statemachine/service_harness.h"
#include "statemachine/storage_check.h"

namespace annulus {

using statemachine::Answer;
using statemachine::copy_fault;
using statemachine::ServiceHarness;
using statemachine::storage_fault;
using statemachine::StorageCheckOptions;

}  // namespace annulus
