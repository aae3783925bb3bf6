// For programs that talk to a cluster over the network: RemoteCluster, by the configuration file of
// its nodes, and the clients that it makes.
#pragma once

#include "annulus/service.h"
#include "node/remote_cluster.h"

namespace annulus {

using statemachine::BlockingClient;
using statemachine::Client;
using statemachine::Completion;
using statemachine::CompletionSink;
using statemachine::kReadOnly;
using statemachine::kStaleRead;
using tools::RemoteCluster;
using tools::RemoteOptions;

}  // namespace annulus
