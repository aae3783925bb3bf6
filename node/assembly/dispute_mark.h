// A file in a replica's directory which says that its state differs from a peer's, and that no
// majority has sided with it. A restart therefore does not make the replica answer again.
#pragma once

#include <string>

#include "node/config.h"

namespace annulus::tools {

class DisputeMark {
 public:
  /// A replica without a disk has no mark, because it also forgets its state.
  DisputeMark(const ClusterConfig& cluster, const NodeConfig& node);

  bool is_set() const { return is_set_; }
  /// It blocks if the value changes. After a failure, the next call tries again.
  void set(bool is_disputed);

 private:
  std::string path() const { return directory_ + "/replica.disputed"; }

  std::string directory_;
  bool is_set_ = false;
};

}  // namespace annulus::tools
