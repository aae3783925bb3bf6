// `annulus node --bootstrap` for an acceptor without votes: it runs a FoundingCheckNode, and gives
// it what the other nodes have said in their greetings. NodeRunner polls it before the acceptor.
#pragma once

#include "consensus/stages/founding_check_node.h"
#include "node/server/node_start.h"

namespace annulus::tools {

class BootstrapStart {
 public:
  /// Nothing else may use the context's transport while this exists. `epoch` is that of the
  /// acceptor's frames. With another one, a greeting that arrives late would look like a restart.
  BootstrapStart(NodeContext& context, std::uint64_t epoch);

  /// Never waits. Call it every few milliseconds.
  consensus::FoundingCheck::Verdict poll();

 private:
  NodeContext& context_;
  dataplane::TscClock clock_;
  consensus::FoundingCheckNode stage_;
  bool has_reported_data_ = false;
};

}  // namespace annulus::tools
