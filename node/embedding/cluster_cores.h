// Runs the stages of an in-process Cluster on threads, behind gates if the cluster has them. Owned
// by the Cluster, whose methods of the same names are the contract.
#pragma once

#include <map>
#include <memory>
#include <string>
#include <vector>

#include "node/assembly/node.h"
#include "node/gate.h"

namespace annulus::tools {

class ClusterCores {
 public:
  /// `process` and `registry` outlive this object.
  ClusterCores(const ProcessConfig& process, dataplane::Registry& registry, bool gated)
      : process_(process), registry_(registry), gated_(gated) {}

  void add_stage(const std::string& name, dataplane::Stage& stage);
  /// Places the stages of `nodes` and the added stages on cores, and starts the threads.
  Status start(const std::vector<std::unique_ptr<Node>>& nodes);
  void stop();
  /// Stops the threads so that the node `name` can be replaced, and opens its gate. start()
  /// follows.
  void stop_to_replace(const std::string& name);
  /// These replace one node while the others keep running.
  void detach(const std::string& node) { cores_->detach(node); }
  void attach(Node& node);

  bool started() const { return cores_ != nullptr; }
  const std::string& plan() const { return cores_->text(); }
  Gate& gate(const std::string& node);
  /// Whether the node's gate keeps it from running.
  bool is_held(const std::string& node) const {
    return gates_.contains(node) && gates_.at(node).slowness() == Gate::kStopped;
  }

 private:
  void put_behind_gate(Cores::Entry& entry);

  const ProcessConfig& process_;
  dataplane::Registry& registry_;
  const bool gated_;
  std::vector<Cores::Entry> added_stages_;
  std::map<std::string, Gate> gates_;  // by node
  // The cores and gated stages of earlier starts stay, because readers of the registry may still
  // refer to their counters.
  std::vector<std::unique_ptr<Cores>> retired_cores_;
  std::vector<std::unique_ptr<GatedStage>> gated_stages_;
  std::unique_ptr<Cores> cores_;
};

}  // namespace annulus::tools
