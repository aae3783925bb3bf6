// What stands between a replica's learner and its engine: it has the state stored, loaded and given
// to other replicas. recovery/recovery_roles.h implements it. The network stage's core owns it.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <string>

#include "consensus/learner/learner.h"
#include "consensus/verification/history_check.h"
#include "consensus/verification/state_exchange.h"
#include "consensus/wire/founding_filter.h"
#include "dataplane/stage.h"

namespace annulus::consensus {

class ReplicaRecovery {
 public:
  /// These belong to the network stage, and outlive what is made with them.
  struct Setting {
    const Configuration& configuration;
    std::uint32_t self;  // among the learners
    Learner& learner;
    const HistoryCheck& check;
    StateExchange& exchange;
    dataplane::SpscRing<Delivery>& deliveries;
    dataplane::BufferPool& pool;  // for values
    FoundingFilter& founding;
  };
  /// It may tell the learner where to begin, and the mark and the founding of what is stored.
  using Maker = std::function<std::unique_ptr<ReplicaRecovery>(const Setting&)>;

  struct Standing {
    bool is_current = true;      // All that was learned is with the engine, so reads may follow.
    bool takes_queries = true;   // The engine has a state, or is loading one.
    bool lacks_state = false;    // No other replica may rely on this one for the state.
    bool is_recovering = false;  // for operators
    MergeStanding merges = {};   // of a state that is whole, and on its disk if it has one
  };

  virtual ~ReplicaRecovery() = default;

  /// Whether take() may be called with the next decided value.
  virtual bool has_room() = 0;
  virtual void take(Delivery&& delivery) = 0;
  /// Returns false if the message is not one of its own, or comes from a stranger.
  virtual bool on_message(const Received& in, Nanos now, Effects& effects) = 0;
  /// Is called once a turn, with room for Effects::kPerStepMax frames. `heard` says that all that
  /// has arrived was read. Returns when to be called again.
  virtual Nanos tick(Nanos now, Effects& effects, bool heard) = 0;

  /// A further stage that has to be polled, by any core, or null.
  virtual dataplane::Stage* storage_stage() { return nullptr; }
  virtual Standing standing() const = 0;
  /// Why the replica cannot go on, if it cannot.
  virtual const std::optional<std::string>& failure() const = 0;
  /// Lets another replica open the state file. No stage of this one may be polled afterwards.
  virtual void close_file() = 0;
  virtual void add_counters(dataplane::Registry& registry, const std::string& node) = 0;
};

}  // namespace annulus::consensus
