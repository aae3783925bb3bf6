#include "node/embedding/cluster_upgrade.h"

#include <chrono>
#include <thread>

#include "dataplane/random_epoch.h"

namespace annulus::tools {

Status upgrade_nodes(std::span<const std::unique_ptr<Node>> nodes,
                     const consensus::Versions& wanted, dataplane::Clock& clock, Nanos patience) {
  const consensus::Change change{.operation = dataplane::random_epoch(),
                                 .verb = consensus::ChangeVerb::kUpgrade,
                                 .kind = consensus::JoinKind::kAcceptor,
                                 .versions = wanted};
  for (const Nanos until = clock.now() + patience; clock.now() < until;) {
    bool has_acceptors = false;
    for (const std::unique_ptr<Node>& node : nodes) {
      consensus::AcceptorNode* const acceptor = node->acceptor();
      if (acceptor == nullptr) continue;
      if (consensus::versions_in(acceptor->board().read()).covers(wanted)) return {};
      has_acceptors = true;
      (void)acceptor->pending_changes().add(change);  // It may still be at the last request.
    }
    if (!has_acceptors) return {};  // An unreplicated service runs the newest versions anyway.
    std::this_thread::sleep_for(std::chrono::milliseconds(5));
  }
  return Error{
      "the cluster was not upgraded in time: start() it first, and check that none of its nodes "
      "has failed"};
}

}  // namespace annulus::tools
