#include "consensus/stages/replica/replica_context.h"

#include "consensus/learner/pending_queries.h"
#include "consensus/learner/read_index.h"

namespace annulus::consensus {
namespace {

std::uint32_t learner_index(const Configuration& configuration, NodeId id) {
  const auto index = configuration.learner_index(id);
  CHECK(index.has_value());
  return *index;
}

}  // namespace

ReplicaContext::ReplicaContext(const LearnerNodeOptions& node_options, const Configuration& members,
                               dataplane::Transport& transport, const ReplicaRings& worker_rings)
    : options(node_options),
      configuration(members_seen_by(options.standby, members)),
      self(learner_index(configuration, options.identity.node)),
      pool(assemblies(options), options.value_bytes_max),
      port(transport, options.identity, configuration, options.value_bytes_max),
      learner(configuration, self, options.learner, pool),
      rings(worker_rings) {}

std::uint32_t ReplicaContext::assemblies(const LearnerNodeOptions& options) {
  return 2 * options.learner.window  // undelivered, and with the worker
         + 4 * options.submit.window + PendingQueries::kCapacity + ReadIndex::kBatchesMax +
         ReadIndex::kStaleMax;
}

}  // namespace annulus::consensus
