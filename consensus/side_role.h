// The interface of what an acceptor's node does besides Paxos, such as electing a coordinator or
// telling the time. The node offers these roles every frame that Paxos does not use. It runs their
// timers itself, because each has its own place in the turn.
#pragma once

#include <algorithm>
#include <concepts>
#include <tuple>

#include "consensus/effects.h"
#include "consensus/order_figures.h"
#include "consensus/wire/port.h"

namespace annulus::consensus {

/// A side role is a final class. It gets frames only while the node is a member whose history is
/// confirmed.
class SideRole {
 public:
  /// Returns false if the frame is not for this role. `effects` has room for kPerStepMax frames.
  virtual bool on_frame(const Received& in, Nanos now, Effects& effects) = 0;
  /// Returns the time at which a sleeping node has to wake up for this role.
  virtual Nanos deadline() const { return kNever; }
  virtual void set_figures(OrderFigures& /*figures*/, Nanos /*now*/) const {}

 protected:
  ~SideRole() = default;
};

/// It knows the types of the roles, so that the calls of every turn are inlined instead of virtual.
template <std::derived_from<SideRole>... Roles>
class SideRoles {
 public:
  explicit SideRoles(Roles&... roles) : roles_(roles...) {}

  bool on_frame(const Received& in, Nanos now, Effects& effects) {
    return (std::get<Roles&>(roles_).on_frame(in, now, effects) || ...);
  }
  Nanos deadline() const {
    Nanos earliest = kNever;
    ((earliest = std::min(earliest, std::get<Roles&>(roles_).deadline())), ...);
    return earliest;
  }
  void set_figures(OrderFigures& figures, Nanos now) const {
    (std::get<Roles&>(roles_).set_figures(figures, now), ...);
  }

 private:
  std::tuple<Roles&...> roles_;
};

}  // namespace annulus::consensus
