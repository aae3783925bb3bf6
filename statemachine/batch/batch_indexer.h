// Appends the index (batch_index.h) to a batch that a client has filled. One core owns it.
#pragma once

#include <array>
#include <cstdint>
#include <memory>
#include <span>
#include <vector>

#include "statemachine/batch/batch_index.h"
#include "statemachine/batch/router.h"

namespace annulus::statemachine {

class PartitionLayout;
class PartitionMap;

class BatchIndexer {
 public:
  /// Without `services` no class is declared, and the index only has the sessions' runs.
  /// Threads share them, so the service that learns tag rules is taken from the client's `map`.
  explicit BatchIndexer(std::shared_ptr<const RoutingServices> services,
                        PartitionMap* map = nullptr);

  /// `memory` begins with a well-formed batch of `bytes` bytes. Returns its size with the index.
  /// The batch is left as it is if the index does not fit `memory`, if the batch manages sessions,
  /// or if it has gaps in a session's numbers. Replicas classify such a batch command by command.
  /// With a `layout`, undeclared commands name their partitions.
  std::uint32_t append_index(std::span<std::byte> memory, std::uint32_t bytes,
                             const PartitionLayout* layout = nullptr);
  Router& router() { return router_; }

 private:
  static constexpr std::uint32_t kRoutedTogether = 64;

  bool add_to_run(const CommandHeader& header, std::uint32_t& number);
  std::uint32_t run_of(const CommandHeader& header);
  std::uint32_t find_or_begin_run(const CommandHeader& header);
  void declare(IndexEntry& entry, const Command& command, ClassId id);
  void route_waiting(IndexEntry* end);

  const std::shared_ptr<const RoutingServices> services_;
  Router router_;
  IndexFooter footer_{};
  bool has_outputs_ = false;
  std::vector<SessionRun> runs_;
  std::vector<std::uint16_t> run_by_session_;  // open addressing; a run's number plus one
  // Consecutive commands of one service, which are routed with one call.
  std::array<Command, kRoutedTogether> waiting_;
  std::array<Route, kRoutedTogether> routes_;
  std::uint32_t waiting_count_ = 0;
};

}  // namespace annulus::statemachine
