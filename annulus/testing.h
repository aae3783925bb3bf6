// For tests of services. simulate() runs a service on a cluster with faults, in simulated time:
//
//   const auto report = annulus::simulate(annulus::entity_service<Exchange>("exchange"),
//                                         {.generate = any_order, .invariant = check_books});
//
// EntityHarness runs single commands of an EntityService, with a clock that the test advances.
// copy_fault() quickly checks a StateMachine's save(), and storage_fault() a ClassStorage.
#pragma once

#include "annulus/main.h"
#include "annulus/service.h"
#include "node/entity_harness.h"
#include "node/simulation.h"
#include "statemachine/service_harness.h"
#include "statemachine/storage_check.h"

namespace annulus {

using statemachine::Answer;
using statemachine::copy_fault;
using statemachine::ServiceHarness;
using statemachine::storage_fault;
using statemachine::StorageCheckOptions;
using tools::EntityHarness;
using tools::simulate;
using tools::SimulatedState;
using tools::SimulatedUser;
using tools::SimulatedWrite;
using tools::SimulationOptions;
using tools::SimulationReport;

}  // namespace annulus
