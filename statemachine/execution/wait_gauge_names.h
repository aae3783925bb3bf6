// Where a registry has the commands for which all workers of a replica have waited, and those that
// overload a node. The gauges of waits own their values, so any thread may read them even after the
// replica has ended.
#pragma once

namespace annulus::statemachine {

/// In these two stages, the name of a gauge is a script or a command.
constexpr const char* kWaitCountStage = "wait_cause.count";
constexpr const char* kWaitNanosStage = "wait_cause.nanos";
/// This stage has "count" and "nanos" of all causes, and "recent_ppm", their share of the last
/// second in parts per million.
constexpr const char* kWaitTotalStage = "wait_total";

/// This stage has "nanos", the cost of the costly commands that had to queue at a replica or proxy.
constexpr const char* kOverloadStage = "overload";
/// In this stage, the name of a gauge is such a command and its client, and the value is its part.
constexpr const char* kOverloadCauseStage = "overload_cause";

}  // namespace annulus::statemachine
