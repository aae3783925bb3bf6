#include "node/server/bootstrap_start.h"

#include <cstdio>
#include <utility>

namespace annulus::tools {
namespace {

constexpr int kBurstsPerCheck = 8;

consensus::FoundingCheckNodeOptions founding_check_options(NodeContext& context,
                                                           std::uint64_t epoch) {
  const ClusterConfig& cluster = context.config.cluster;
  consensus::FoundingCheckNodeOptions options{.identity = {.cluster = cluster.id,
                                                           .node = context.node.id,
                                                           .epoch = epoch,
                                                           .handshake = &context.handshake},
                                              .value_bytes_max = cluster.limits.value_bytes,
                                              .has_log = cluster.durability == Durability::kDisk,
                                              .acceptors = {}};
  for (const NodeConfig& node : cluster.nodes) {
    if (node.kind != NodeKind::kAcceptor || node.address == context.node.address) continue;
    options.acceptors.push_back(node.address);
  }
  return options;
}

}  // namespace

BootstrapStart::BootstrapStart(NodeContext& context, std::uint64_t epoch)
    : context_(context),
      stage_(founding_check_options(context, epoch), context.ring, *context.transport,
             clock_.now()) {}

consensus::FoundingCheck::Verdict BootstrapStart::poll() {
  const Nanos now = clock_.now();
  Peers& peers = context_.peers;
  for (int i = 0; i < kBurstsPerCheck; ++i) {
    stage_.poll(now, 1);
    peers.hear();
  }
  if (stage_.node_with_data() && !std::exchange(has_reported_data_, true)) {
    std::printf(
        "%s: the node at %s has data, so no cluster is created unless all acceptors are empty\n",
        context_.node.name.c_str(), dataplane::to_string(*stage_.node_with_data()).c_str());
  }
  consensus::FoundingCheck& check = stage_.check();
  check.on_greetings({.is_remembered = peers.remember(),
                      .acceptors = peers.answered(true),
                      .members = peers.answered(false)});
  check.tick(now);
  return check.verdict();
}

}  // namespace annulus::tools
