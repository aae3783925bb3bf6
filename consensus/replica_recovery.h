// What a replica's network stage does for recovery beside learning: checkpoints, ranges from and
// for peers, values that are wanted once more. recovery/recovery_roles.h implements it.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <string>

#include "consensus/delivery.h"
#include "consensus/history_check.h"
#include "consensus/state_source.h"

namespace annulus::consensus {

class ReplicaRecovery {
 public:
  /// Of the network stage; all outlives what is made with it.
  struct Setting {
    const Configuration& configuration;
    std::uint32_t self;  // among the learners
    dataplane::BufferPool& pool;
    StateExchange& exchange;
    const StateSourceOptions& source;
    HistoryCheck* check = nullptr;  // needed by a replica with a disk
  };
  using Maker = std::function<std::unique_ptr<ReplicaRecovery>(const Setting&)>;

  virtual ~ReplicaRecovery() = default;
  /// The learner begins behind it.
  virtual Instance restored() const = 0;
  /// The furthest place in the order that what is on the disk depends on.
  virtual OrderMark restored_mark() const = 0;
  /// The replica has a disk, and a state from another one that is not there yet.
  virtual bool owes_checkpoint() const = 0;
  /// False: the message is for others.
  virtual bool on_message(const Received& in, Nanos now) = 0;
  /// Once a turn; returns when to be called again. `position`: all up to there is with the worker,
  /// or on its way; none while the replica does not execute what it learns. `heard`: all that has
  /// arrived was read.
  virtual Nanos tick(std::optional<Instance> position, Nanos now, Effects& effects, bool heard) = 0;
  /// What the worker is to be told at that position, if anything.
  virtual std::optional<DeliveryKind> for_worker(Nanos now) = 0;
  virtual void add_counters(dataplane::Registry& registry, const std::string& node) = 0;
};

}  // namespace annulus::consensus
