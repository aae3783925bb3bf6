// Carries out upgrades at their place in the order, and keeps the engine from executing anything
// under a feature level or service version that this program does not have. The sequencer's core
// owns it.
#pragma once

#include "consensus/verification/state_exchange.h"
#include "statemachine/execution/sequencer/sequencer.h"

namespace annulus::statemachine {

class Upgrades {
 public:
  /// `exchange` hears why the engine has stopped, and may be null. All arguments outlive it.
  Upgrades(ExecutionContext& context, Sequencer& sequencer, consensus::StateExchange* exchange,
           WorkerCounters& counters);

  /// Call it before the sequencer takes a decided value. Returns false if that has to
  /// wait, which it does for good if the versions are not supported.
  bool may_take(const consensus::Delivery& delivery) {
    return (is_supported_ && !delivery.value.membership()) || prepare_for(delivery);
  }
  /// The engine's state has been replaced or upgraded.
  void follow_state();

 private:
  bool prepare_for(const consensus::Delivery& delivery);
  bool refuse(const consensus::Versions& versions);

  VersionHistory& history_;
  const consensus::VersionSupport& support_;
  const std::vector<Service*>& services_;
  Sequencer& sequencer_;
  consensus::StateExchange* const exchange_;
  WorkerCounters& counters_;
  bool is_supported_ = false;
};

}  // namespace annulus::statemachine
