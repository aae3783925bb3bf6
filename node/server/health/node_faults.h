// The faults that a running node reports about itself. Each is a gauge or counter in the registry.
// While it is not 0, the node has logged the fault, `cluster status` and `top` print it, and
// `cluster status --check` fails. To add one, export the gauge and add a row to node_faults.cc.
#pragma once

#include <cstdint>
#include <span>
#include <string>

#include "node/assembly/gauge_names.h"

namespace annulus::tools {

struct NodeFault {
  enum class Kind : std::uint8_t {
    kError,
    kHungDisk,  // This error also explains why the node's log is full, or why it does not vote.
    kSlowDisk,  // The verdict of a process has a finding of its own for this error.
    kService,   // The error is in a service's state, so `cluster wait` does not wait for its end.
    kWarning,   // It is logged and printed too, but the node counts as healthy.
  };

  GaugeName figure;
  /// What is wrong and how to fix it. It is printed after "NODE: ", without a final full stop.
  const char* sentence;
  Kind kind = Kind::kError;

  bool is_warning() const { return kind == Kind::kWarning; }
  /// "stage.name": how a node names the fault in its status, which other releases read.
  std::string key() const { return std::string(figure.stage) + "." + figure.name; }
};

std::span<const NodeFault> node_faults();
/// Returns null if this release does not know the key.
const NodeFault* find_node_fault(const std::string& key);

/// The sentence for a key. A node of a later release may report a key that this one does not know.
std::string fault_sentence(const std::string& key);

}  // namespace annulus::tools
