// For programs that talk to a cluster over the network: RemoteCluster, by the configuration file of
// its nodes, and the clients that it makes.
#pragma once

#include "annulus/service.h"
#include "node/remote_cluster.h"
#include "node/services.h"
#include "services/entity/event_follower.h"
#include "services/entity/event_subscriber.h"

namespace annulus {

using statemachine::BlockingClient;
using statemachine::Client;
using statemachine::Completion;
using statemachine::CompletionSink;
using statemachine::EventFollower;
using statemachine::EventSink;
using statemachine::EventSubscriber;
using statemachine::kReadOnly;
using statemachine::kStaleRead;
using tools::entity_service;
using tools::offer_services;
using tools::RemoteCluster;
using tools::RemoteOptions;

}  // namespace annulus
