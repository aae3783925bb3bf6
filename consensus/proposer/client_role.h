// A protocol role that shares the port and the turns of a client of the cluster, although it has
// nothing to do with the client's commands. Its owner passes it to Client::attach().
#pragma once

#include "consensus/effects.h"
#include "consensus/ring.h"
#include "consensus/wire/port.h"

namespace annulus::consensus {

class ClientRole {
 public:
  virtual ~ClientRole() = default;

  /// Gets the client's present members when it is attached, and all newer ones later. Their epoch
  /// is 0 while they are only those of a configuration file.
  virtual void on_configuration(const Configuration& members) = 0;
  /// Checks a beacon, whose message the port cannot validate. The client drops a malformed one.
  virtual bool is_malformed(const Received& /*in*/) const { return false; }
  /// Returns false if the frame is not for this role.
  virtual bool on_frame(const Received& in) = 0;
  /// `effects` has room for Effects::kPerStepMax frames. Returns when to call it again.
  virtual Nanos poll(Nanos now, Effects& effects) = 0;
};

}  // namespace annulus::consensus
