// The names under which a node registers the gauges that its status is derived from. Writer and
// reader share them, so that they cannot spell them differently.
#pragma once

#include "recovery/gauge_names.h"

namespace annulus::tools {

using GaugeName = recovery::GaugeName;

// A Node registers these.
constexpr GaugeName kExecutedInstanceGauge{"worker", "executed_instance"};
constexpr GaugeName kDeliveriesWaitingGauge{"stage.worker", "deliveries_waiting"};
constexpr GaugeName kProxyReadyGauge{"proxy", "ready"};
constexpr GaugeName kPasswordReloadFailingGauge{"proxy", "password_reload_failing"};

// Its StatusReporter registers these.
constexpr GaugeName kCheckpointFailingGauge{"cluster", "checkpoint_failing"};
constexpr GaugeName kDiskHangsGauge{"cluster", "disk_hangs"};
constexpr GaugeName kSlowLogWriteGauge{"cluster", "slow_log_write_ms"};
/// A standby has a gauge of this stage for each partition, which is named by its number.
constexpr const char* kPromotableStage = "promotable";

}  // namespace annulus::tools
