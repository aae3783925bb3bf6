// Passes values from the learner to the worker: each decided one in order, and proposed ones ahead
// of their decision if the worker speculates. The replica's network stage owns it.
#pragma once

#include "consensus/stages/replica/replica_checks.h"
#include "consensus/stages/replica/replica_context.h"

namespace annulus::consensus {

class DeliveryFeed {
 public:
  /// Both arguments outlive it.
  DeliveryFeed(ReplicaContext& context, const ReplicaChecks& checks)
      : context_(context), checks_(checks) {}

  /// Returns how many decided values it has passed on.
  std::uint32_t deliver(Nanos now);
  /// The rings must have `looks_ahead`.
  void tell_ahead();

 private:
  bool may_race(const Delivery& delivery) const;
  bool next_learned(Delivery& delivery);

  ReplicaContext& context_;
  const ReplicaChecks& checks_;
};

}  // namespace annulus::consensus
