// Finds out when a node begins to serve. NodeRunner owns it.
#pragma once

#include <string>
#include <utility>

#include "dataplane/clock.h"
#include "node/config.h"
#include "node/server/node_peers.h"
#include "node/server/status_reporter.h"

namespace annulus::tools {

/// Finds out when the node serves, and prints what it waits for until then.
class Readiness {
 public:
  Readiness(std::string name, NodeKind kind, const Peers& peers, const StatusReporter& status)
      : name_(std::move(name)), kind_(kind), peers_(peers), status_(status) {}
  void look();
  bool ready() const { return ready_; }
  /// Whether a service manager may go on. For an acceptor or a replica that is before ready(): it
  /// waits for other nodes, and whoever starts one after another must not be held up.
  bool started() const { return started_; }

 private:
  const std::string name_;
  const NodeKind kind_;
  const Peers& peers_;
  const StatusReporter& status_;
  dataplane::TscClock clock_;
  const Nanos begun_ = clock_.now();
  bool ready_ = false;
  bool started_ = false;
  bool refused_ = false;
  bool judged_ = false;  // whether it waits for long
};

}  // namespace annulus::tools
