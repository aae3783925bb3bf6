// The rings and boards through which the nodes of one server reach each other without a packet.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "consensus/learner/local_reads.h"
#include "consensus/learner/local_replies.h"
#include "consensus/wire/group_feed.h"
#include "node/assembly/server.h"
#include "node/assembly/transports.h"

namespace annulus::tools {

/// It outlives the server's nodes and their transports. It may hold frames of a DPDK port, which
/// must stay open for as long.
class LocalChannels {
 public:
  /// What one node gets; see NodeSetup.
  struct Ends {
    std::vector<consensus::GroupFeed*> feeds;
    consensus::LocalReplies* replies = nullptr;
    std::vector<consensus::LocalReads*> reads;
  };

  /// `server` is the result of with_proxy_threads(), and `transports` are by its nodes. Those of
  /// the proxies are replaced by transports that also receive from the replicas' workers.
  void connect(const Config& config, const Server& server, Transports& transports);
  Ends ends_of(const NodeConfig& node);

 private:
  std::string feeding_acceptor_;  // The server's first acceptor feeds all of its replicas.
  // These are by replica.
  std::map<std::string, consensus::LocalReplies> replies_;
  std::map<std::string, consensus::GroupFeed> feeds_;
  std::map<std::string, consensus::LocalReads> reads_;
};

}  // namespace annulus::tools
