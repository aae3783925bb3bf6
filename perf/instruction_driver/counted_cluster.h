// A cluster of three acceptors and one replica whose stages are polled on the calling thread, in a
// fixed order and in simulated time. It marks each poll of the replica and the client for
// callgrind. It knows the replica only as a list of named stages.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "dataplane/local/local_transport.h"
#include "node/assembly/node.h"
#include "statemachine/client.h"

namespace annulus::perf {

class CountedCluster {
 public:
  static constexpr std::uint8_t kKvService = 1;

  using Adjust = std::function<void(tools::ClusterConfig&)>;

  /// The accounts of the replicas after the first end with their names.
  static Result<std::unique_ptr<CountedCluster>> create(std::uint32_t workers,
                                                        std::uint32_t replicas = 1,
                                                        const Adjust& adjust = {});
  ~CountedCluster();

  /// Makes the cluster's only client. Call it once. The caller polls it from the stage that it
  /// passes to run_round().
  statemachine::Client& make_client(std::uint32_t batch_commands,
                                    statemachine::CompletionSink& sink);

  /// Runs three phases, each until its stages report no more work: ordering, execution, and the
  /// sending of replies. The clock advances only after a round without any work, so a stage that
  /// times itself never sees time pass while it is busy.
  void run_round(dataplane::Stage& client);
  Nanos now() const { return now_; }

  /// Between these calls, each poll writes one callgrind dump, whose trigger is "ACCOUNT work" or
  /// "ACCOUNT idle", as the poll reported. The accounts are "client", "receiving" and "sending"
  /// (both of the learner), and the names of the replica's other stages.
  void start_counting();
  void stop_counting();

 private:
  struct PolledStage {
    dataplane::Stage* stage;
    std::string account;  // empty for a stage that is not counted
  };

  CountedCluster(std::uint32_t replicas, const Adjust& adjust);
  Status add_node(std::uint32_t index, std::uint32_t workers);
  bool run_phase(const std::vector<PolledStage>& stages);
  bool poll(const PolledStage& polled);

  tools::ClusterConfig config_;
  consensus::Configuration ring_;
  std::unique_ptr<dataplane::LocalSwitch> switch_;
  // The nodes refer to the client's batches, so they are destroyed before it.
  std::unique_ptr<statemachine::Client> client_;
  std::vector<std::unique_ptr<tools::Node>> nodes_;
  std::vector<PolledStage> ordering_;
  std::vector<PolledStage> execution_;
  std::vector<PolledStage> sending_;
  Nanos now_ = kSecond;
  bool counting_ = false;
};

}  // namespace annulus::perf
