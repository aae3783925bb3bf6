#include "tools/node_faults.h"

namespace annulus::tools {
namespace {

constexpr NodeFault kNodeFaults[] = {
    {"cluster", "checkpoint_failing",
     "the replica cannot write its checkpoint; free space on its disk or replace the disk (its log "
     "has the reason)"},
};

}  // namespace

std::span<const NodeFault> node_faults() { return kNodeFaults; }

std::string fault_sentence(const std::string& key) {
  for (const NodeFault& fault : kNodeFaults) {
    if (fault.key() == key) return fault.sentence;
  }
  return "the node reports the fault '" + key + "'; see its log";
}

}  // namespace annulus::tools
