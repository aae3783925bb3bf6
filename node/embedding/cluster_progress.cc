#include "node/embedding/cluster_progress.h"

#include <algorithm>
#include <chrono>
#include <map>
#include <thread>

namespace annulus::tools {
namespace {

/// Whether the replicas of each partition have answered at the same instance.
bool at_one_instance(const std::vector<statemachine::StateHashes>& hashes) {
  std::map<consensus::PartitionMask, consensus::Instance> instances;
  return std::ranges::all_of(hashes, [&](const statemachine::StateHashes& one) {
    return instances.try_emplace(one.partitions, one.executed).first->second == one.executed;
  });
}

/// Such a replica never answers, and cannot be replaced while the nodes are in use.
bool is_any_falling_back(std::span<const std::unique_ptr<Node>> nodes) {
  return std::ranges::any_of(nodes, [](const auto& node) { return node->fallback().has_value(); });
}

/// Each replica answers at the instance that the furthest has reached now, or at a later one.
Result<std::vector<statemachine::StateHashes>> state_hashes_by(
    std::span<const std::unique_ptr<Node>> nodes, const ClusterConfig& config,
    dataplane::Clock& clock, Nanos until) {
  struct Asked {
    statemachine::Engine* worker;
    consensus::PartitionMask partitions;
    std::uint64_t ticket = 0;
  };
  std::vector<Asked> asked;
  // This is kept for each partition, because a replica skips the instances of other partitions.
  std::map<consensus::PartitionMask, consensus::Instance> furthest;
  for (std::size_t i = 0; i < nodes.size(); ++i) {
    statemachine::Engine* const worker = nodes[i]->worker();
    if (worker == nullptr) continue;
    asked.push_back({worker, config.nodes[i].partitions});
    consensus::Instance& most = furthest[asked.back().partitions];
    most = std::max(most, worker->executed());
  }
  for (Asked& one : asked) one.ticket = one.worker->ask_state_hashes(furthest[one.partitions]);
  std::vector<statemachine::StateHashes> hashes(asked.size());
  for (std::size_t i = 0; i < asked.size(); ++i) {
    while (!asked[i].worker->state_hashes(asked[i].ticket, hashes[i])) {
      if (clock.now() > until || is_any_falling_back(nodes)) {
        return Error{"replica " + std::to_string(i + 1) + " has executed " +
                     std::to_string(raw(asked[i].worker->executed())) +
                     " instances and did not reach instance " +
                     std::to_string(raw(furthest[asked[i].partitions])) +
                     " in time; its 'learner' counters show what it is waiting for"};
      }
      std::this_thread::sleep_for(std::chrono::milliseconds(1));
    }
    hashes[i].partitions = asked[i].partitions;
  }
  return hashes;
}

}  // namespace

std::uint64_t instances_between_replicas(std::span<const std::unique_ptr<Node>> nodes) {
  std::uint64_t first = 0;
  std::uint64_t last = ~std::uint64_t{0};
  for (const std::unique_ptr<Node>& node : nodes) {
    if (node->worker() == nullptr) continue;
    const std::uint64_t executed = raw(node->worker()->executed());
    first = std::max(first, executed);
    last = std::min(last, executed);
  }
  return first - last;
}

Result<std::vector<statemachine::StateHashes>> collect_state_hashes(
    std::span<const std::unique_ptr<Node>> nodes, const ClusterConfig& config,
    dataplane::Clock& clock, Nanos patience) {
  // Replicas order values of their own, so one may move on even while no client writes. Under a
  // steady load no number of attempts would be enough.
  constexpr int kAttempts = 8;
  const Nanos until = clock.now() + patience;
  for (int attempt = 1;; ++attempt) {
    auto hashes = state_hashes_by(nodes, config, clock, until);
    if (!hashes || at_one_instance(*hashes) || attempt == kAttempts) return hashes;
  }
}

}  // namespace annulus::tools
