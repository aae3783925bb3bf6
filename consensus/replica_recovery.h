// What the network stage of a replica with a disk does beside learning: it has checkpoints written,
// and reports them to the acceptors. recovery/recovery_roles.h implements it.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <string>

#include "consensus/history_check.h"
#include "consensus/state_exchange.h"

namespace annulus::consensus {

class ReplicaRecovery {
 public:
  /// These belong to the network stage, and outlive what is made with them.
  struct Setting {
    const Configuration& configuration;
    StateExchange& exchange;
    const HistoryCheck& check;
  };
  using Maker = std::function<std::unique_ptr<ReplicaRecovery>(const Setting&)>;

  virtual ~ReplicaRecovery() = default;
  /// The instance of the loaded checkpoint. The learner begins after it.
  virtual Instance restored() const = 0;
  /// The furthest place in the order that the loaded checkpoint depends on.
  virtual OrderMark restored_mark() const = 0;
  /// The replica has a state from another replica that is not on its disk yet.
  virtual bool owes_checkpoint() const = 0;
  virtual void on_hold(const Hold& wanted, Nanos now) = 0;
  /// Is called once a turn, and returns when to be called again. Everything up to `position` has
  /// been delivered. There is no position while the replica fetches its state.
  virtual Nanos tick(std::optional<Instance> position, Nanos now, Effects& effects) = 0;
  /// If this returns true, the caller must deliver kSaveState at that position.
  virtual bool begin_checkpoint(Nanos now) = 0;
  virtual void add_counters(dataplane::Registry& registry, const std::string& node) = 0;
};

}  // namespace annulus::consensus
