#include "node/assembly/local_channels.h"

#include "node/assembly/node.h"

namespace annulus::tools {

void LocalChannels::connect(const Config& config, const Server& server, Transports& transports) {
  const std::vector<NodeConfig>& nodes = server.nodes;
  std::vector<dataplane::Endpoint> proxies;
  // Over UDP, the kernel has chosen the ports of a proxy's further threads.
  for (std::size_t i = 0; i < nodes.size(); ++i) {
    if (nodes[i].kind == NodeKind::kProxy) proxies.push_back(transports[i]->endpoint());
  }
  const auto acceptor = std::ranges::find(nodes, NodeKind::kAcceptor, &NodeConfig::kind);
  if (acceptor != nodes.end()) feeding_acceptor_ = acceptor->name;
  for (const NodeConfig& replica : nodes) {
    if (replica.kind != NodeKind::kReplica) continue;
    if (acceptor != nodes.end()) feeds_.try_emplace(replica.name);
    if (proxies.empty()) continue;
    reads_.try_emplace(replica.name, replica.address);
    const consensus::LocalReplies::Options options{config.cluster.id, replica.address,
                                                   workers_of(config.process, replica), proxies};
    consensus::LocalReplies& replies = replies_.try_emplace(replica.name, options).first->second;
    for (std::size_t i = 0; i < nodes.size(); ++i) {
      if (nodes[i].kind == NodeKind::kProxy) {
        transports[i] = replies.add_to(std::move(transports[i]));
      }
    }
  }
}

LocalChannels::Ends LocalChannels::ends_of(const NodeConfig& node) {
  Ends ends;
  for (auto& [replica, feed] : feeds_) {
    if (node.name == feeding_acceptor_ || node.name == replica) ends.feeds.push_back(&feed);
  }
  for (auto& [replica, reads] : reads_) {
    if (node.kind == NodeKind::kProxy || node.name == replica) ends.reads.push_back(&reads);
  }
  if (replies_.contains(node.name)) ends.replies = &replies_.at(node.name);
  return ends;
}

}  // namespace annulus::tools
