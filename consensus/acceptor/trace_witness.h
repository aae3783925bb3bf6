// An acceptor's part in tracing (trace_messages.h). It adds how long a batch has waited at the
// coordinator and for the log, as far as the acceptor still holds the batch's instance.
#pragma once

#include "consensus/acceptor/instance_window.h"
#include "consensus/side_role.h"

namespace annulus::consensus {

class TraceWitness final : public SideRole {
 public:
  /// The arguments outlive it. `self` is the acceptor's index.
  TraceWitness(const Configuration& configuration, const std::uint32_t& self,
               const InstanceWindow& window, bool has_log)
      : configuration_(configuration), self_(self), window_(window), has_log_(has_log) {}

  bool on_frame(const Received& in, Nanos now, Effects& effects) override;

 private:
  const Configuration& configuration_;
  const std::uint32_t& self_;
  const InstanceWindow& window_;
  const bool has_log_;
};

}  // namespace annulus::consensus
