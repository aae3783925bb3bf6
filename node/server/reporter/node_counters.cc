#include "node/server/reporter/node_counters.h"

#include <algorithm>
#include <map>
#include <string_view>
#include <utility>

#include "consensus/coordinator/coordinator_types.h"
#include "consensus/order_figures.h"
#include "consensus/standby/follower.h"
#include "consensus/verification/history_check.h"
#include "dataplane/link/link_counters.h"
#include "node/assembly/guards/slow_command_watch.h"
#include "node/server/health/node_faults.h"
#include "node/server/health/store_text.h"
#include "node/server/telemetry/telemetry.h"
#include "proxy/state/counters.h"
#include "recovery/loader/loader.h"
#include "recovery/store/store_options.h"
#include "recovery/transfer/transfer_options.h"
#include "statemachine/client.h"
#include "statemachine/execution/sequencer/replicated_limits.h"
#include "statemachine/execution/worker_counters.h"

namespace annulus::tools {
namespace {

/// Each enum of counters has one array of names, so that array's address tells a group's type.
template <typename Enum>
bool is_group_of(std::span<const char* const> names) {
  return names.data() == dataplane::Counters<Enum>::names().data();
}

}  // namespace

NodeCounters::NodeCounters(const dataplane::Registry& registry, const std::string& node)
    : gauges_(registry.gauges()) {
  std::erase_if(gauges_, [&](const auto& each) { return node_of_label(each.node) != node; });
  for (const dataplane::Registry::Group& group : registry.groups()) {
    if (node_of_label(group.node) != node) continue;
    CHECK(group.names.size() == group.values.size());
    Group& copy = groups_.emplace_back(group.stage, group.names);
    for (const dataplane::Counter& value : group.values) copy.values.push_back(value.get());
  }
}

template <typename Enum>
std::uint64_t NodeCounters::counter(Enum which) const {
  std::uint64_t sum = 0;
  for (const Group& group : groups_) {
    if (is_group_of<Enum>(group.names)) sum += group.values[std::to_underlying(which)];
  }
  return sum;
}

std::uint64_t NodeCounters::gauge(const GaugeName& name) const {
  std::uint64_t sum = 0;
  for (const dataplane::Registry::Gauge& each : gauges_) {
    if (each.stage == name.stage && each.name == name.name) sum += each.read();
  }
  return sum;
}

/// The figure of a fault may be a counter or a gauge.
bool NodeCounters::is_raised(const GaugeName& name) const {
  for (const Group& group : groups_) {
    if (group.stage != name.stage) continue;
    for (std::size_t i = 0; i < group.values.size(); ++i) {
      if (group.values[i] != 0 && std::string_view(group.names[i]) == name.name) return true;
    }
  }
  return gauge(name) != 0;
}

NodeFigures NodeCounters::figures() const {
  using consensus::StandbyCounter;
  NodeFigures all{order(), log(), execution(), transfer(), checkpoints()};
  if (counter(StandbyCounter::kHasCaughtUp) != 0) {
    all.standby.lag_ms = counter(StandbyCounter::kLagMs);
  }
  all.proxy.has_had_answer = counter(statemachine::ClientCounter::kReplyStreams) != 0;
  all.proxy.is_ready = gauge(kProxyReadyGauge) != 0;
  all.proxy.refused_at_border = counter(proxy::ProxyCounter::kRefusedAtBorder);
  all.slow_command = slow_command();
  all.is_storage_stalled = gauge(recovery::kStorageStalledGauge) != 0;
  all.large_packets_lost_to = large_packets_lost_to();
  return all;
}

NodeSnapshot::Faults NodeCounters::faults() const {
  NodeSnapshot::Faults present;
  for (const NodeFault& fault : node_faults()) {
    if (!is_raised(fault.figure)) continue;
    (fault.is_warning() ? present.warnings : present.errors).insert(fault.key());
  }
  return present;
}

NodeFigures::Order NodeCounters::order() const {
  using consensus::OrderFigure;
  return {
      .coordinator =
          consensus::NodeId{static_cast<std::uint32_t>(counter(OrderFigure::kCoordinator))},
      .coordinates = counter(OrderFigure::kCoordinates) != 0,
      .elections_won = counter(consensus::CoordinatorCounter::kElectionsWon),
      .decided = counter(OrderFigure::kDecidedInstance),
      .delivered = counter(OrderFigure::kDeliveredInstance),
      .is_recovering = counter(OrderFigure::kRecovering) != 0,
      .is_falling_behind = counter(OrderFigure::kFallingBehind) != 0,
      .is_history_unconfirmed = counter(consensus::HistoryCounter::kUnconfirmed) != 0,
      .clock_ahead_ms = static_cast<std::int64_t>(counter(OrderFigure::kClockAheadMs) -
                                                  counter(OrderFigure::kClockBehindMs)),
  };
}

NodeFigures::Log NodeCounters::log() const {
  using consensus::OrderFigure;
  return {
      .floor = counter(OrderFigure::kFloorInstance),
      .floor_held_by =
          consensus::NodeId{static_cast<std::uint32_t>(counter(OrderFigure::kFloorHeldBy))},
      .free_bytes = counter(OrderFigure::kLogFreeBytes),
      .full_percent = counter(OrderFigure::kLogFullPercent),
      .is_stalled = counter(OrderFigure::kLogStalledSeconds) != 0,
      .backup_age_ms = counter(OrderFigure::kBackupAgeMs),
      .backup_failures = counter(OrderFigure::kBackupFailures),
  };
}

NodeFigures::Execution NodeCounters::execution() const {
  using statemachine::LimitGauge;
  using statemachine::WorkerCounter;
  NodeFigures::Execution all{
      .commands = counter(WorkerCounter::kExecuted),
      .instance = gauge(kExecutedInstanceGauge),
      .deliveries_waiting = gauge(kDeliveriesWaitingGauge),
      .cannot_merge = counter(WorkerCounter::kCannotMerge) != 0,
  };
  if (const std::uint64_t held = counter(WorkerCounter::kPartitionsHeld); held != 0) {
    all.partitions = consensus::PartitionMask{held};
  }
  for (const Group& group : groups_) {
    if (!is_group_of<LimitGauge>(group.names)) continue;
    CHECK(group.stage.starts_with(kServiceStage));
    StoreSize& store = all.stores[group.stage.substr(kServiceStage.size())];
    store.used_bytes += group.values[std::to_underlying(LimitGauge::kUsedBytes)];
    store.limit_bytes += group.values[std::to_underlying(LimitGauge::kLimitBytes)];
    store.uncounted_bytes += group.values[std::to_underlying(LimitGauge::kUncountedBytes)];
    store.can_evict |= group.values[std::to_underlying(LimitGauge::kCanFreeSpace)] != 0;
  }
  return all;
}

NodeFigures::Transfer NodeCounters::transfer() const {
  using recovery::LoaderCounter;
  return {
      .bytes_to_load = counter(LoaderCounter::kBytesToLoad),
      .bytes_loaded = counter(LoaderCounter::kBytesLoaded),
      .key_classes_missing = counter(LoaderCounter::kClassesMissing),
      .bytes_from_disk = counter(LoaderCounter::kBytesFromDisk),
      .chunks_received = counter(recovery::ReceiverCounter::kChunks),
      .chunks_sent = counter(recovery::SourceCounter::kChunksSent),
  };
}

NodeFigures::Checkpoints NodeCounters::checkpoints() const {
  using recovery::CheckpointCounter;
  return {
      .instance = counter(CheckpointCounter::kHeldInstance),
      .bytes = counter(recovery::StoreCounter::kRoomUsed),
      .written = counter(CheckpointCounter::kDone),
      .failed = counter(CheckpointCounter::kFailed),
      .bytes_written = counter(recovery::StoreCounter::kBytesWritten),
      .upgrades_stored = gauge(recovery::kUpgradesStoredGauge),
      .is_owed = counter(CheckpointCounter::kOwed) != 0,
  };
}

/// Each worker that executes a slow command has a gauge with that command's name. Several workers
/// may each be executing a part of the same command, so their times are not added up.
std::optional<NodeFigures::SlowCommand> NodeCounters::slow_command() const {
  std::map<std::string, std::uint64_t> longest_ms;
  for (const dataplane::Registry::Gauge& each : gauges_) {
    if (each.stage != kSlowCommandStage) continue;
    longest_ms[each.name] = std::max(longest_ms[each.name], each.read());
  }
  if (longest_ms.empty()) return {};
  return NodeFigures::SlowCommand{longest_ms.begin()->first, longest_ms.begin()->second};
}

/// This figure is an address, so those of several threads must not be added up.
std::optional<dataplane::Endpoint> NodeCounters::large_packets_lost_to() const {
  using dataplane::LinkCounter;
  std::uint64_t packed = 0;
  for (const Group& group : groups_) {
    if (!is_group_of<LinkCounter>(group.names)) continue;
    packed = std::max(packed, group.values[std::to_underlying(LinkCounter::kLargePacketsLostTo)]);
  }
  if (packed == 0) return {};
  return dataplane::unpack_endpoint(packed);
}

std::uint64_t commands_refused_at_border(const dataplane::Registry& registry) {
  using proxy::ProxyCounter;
  std::uint64_t sum = 0;
  for (const dataplane::Registry::Group& group : registry.groups()) {
    if (!is_group_of<ProxyCounter>(group.names)) continue;
    sum += group.values[std::to_underlying(ProxyCounter::kRefusedAtBorder)].get();
  }
  return sum;
}

const dataplane::Histogram* log_write_times(const dataplane::Registry& registry,
                                            const std::string& node) {
  for (const dataplane::Registry::NamedHistogram& each : registry.histograms()) {
    if (each.node == node && each.name == recovery::kLogWriteHistogram) return each.histogram;
  }
  return nullptr;
}

}  // namespace annulus::tools
