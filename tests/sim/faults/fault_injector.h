// Carries out the faults that concern machines and their disks; the world handles those of the
// network and the schedule. It skips a fault that would lose more than the protocol promises to
// survive.
#pragma once

#include <cstdint>

#include "node/simulation/world/faults.h"
#include "tests/sim/checkers/transfer_watch.h"
#include "tests/sim/cluster/hosts.h"
#include "tests/sim/cluster/operator.h"

namespace annulus::sim {

class FaultInjector {
 public:
  /// All arguments outlive it.
  FaultInjector(World& world, const ClusterPlan& plan, Hosts& hosts, Operator& the_operator);

  void on_fault(const Fault& fault);
  /// Cancels a fault that still waits for a state transfer.
  void disarm() { transfers_.disarm(); }

 private:
  void start_election(const Fault& fault);
  bool may_crash(std::uint32_t node) const;
  bool may_lose(std::uint32_t acceptor) const;
  void lose_source(const Fault& fault, consensus::NodeId asked, std::uint32_t asking);

  World& world_;
  const ClusterPlan& plan_;
  Hosts& hosts_;
  Machines& machines_;
  Operator& operator_;
  TransferWatch transfers_;
};

}  // namespace annulus::sim
