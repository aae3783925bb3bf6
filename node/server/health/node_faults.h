// The faults that a running node reports about itself. Each is a gauge or counter in the registry.
// While it is not 0, the node has logged the fault, `cluster status` and `top` print it, and
// `cluster status --check` fails. To add one, export the gauge and add a row to node_faults.cc.
#pragma once

#include <span>
#include <string>

namespace annulus::tools {

struct NodeFault {
  const char* stage;
  const char* gauge;
  /// What is wrong and how to fix it. It is printed after "NODE: ", without a final full stop.
  const char* sentence;
  /// A warning is logged and printed too, but the node counts as healthy.
  bool is_warning = false;

  /// "stage.gauge": how a node names the fault in its status.
  std::string key() const { return std::string(stage) + "." + gauge; }
};

std::span<const NodeFault> node_faults();

/// The sentence for a key. A node of a later release may report a key that this one does not know.
std::string fault_sentence(const std::string& key);

}  // namespace annulus::tools
