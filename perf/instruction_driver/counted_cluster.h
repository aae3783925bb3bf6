// The cluster of the drivers that count instructions. Its stages are polled on the calling thread,
// in a fixed order and in simulated time, and it marks their polls for callgrind. It knows its one
// replica only as a list of named stages.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "dataplane/local/local_transport.h"
#include "node/assembly/node.h"
#include "statemachine/client.h"

namespace annulus::perf {

class CountedCluster {
 public:
  static constexpr std::uint8_t kKvService = 1;

  /// The order of the polls in one round.
  enum class Order : std::uint8_t {
    /// Ordering, execution and the sending of replies each run until they report no more work.
    kPhases,
    /// The other stages run until they have nothing to do, and then each worker has one turn. So
    /// the workers find a queue of batches.
    kWorkersLast,
    /// Each stage has one turn, so that workers also see batches that are not decided yet.
    kInterleaved,
  };
  struct Options {
    tools::ClusterConfig config;
    Order order = Order::kPhases;  // With any other, only the workers are counted.
    std::uint32_t workers = 1;
    std::function<void(tools::NodeSetup&)> adjust_node = {};
  };

  /// Three acceptors with their votes in memory, and one replica with a key-value store.
  static tools::ClusterConfig memory_config();
  static Result<std::unique_ptr<CountedCluster>> create(const Options& options);
  ~CountedCluster();

  /// Makes the cluster's only client. Call it once. The caller polls it from the stage that it
  /// passes to run_round().
  statemachine::Client& make_client(std::uint32_t batch_commands,
                                    statemachine::CompletionSink& sink);

  /// The clock advances only after a round without any work, so a stage that times itself never
  /// sees time pass while it is busy.
  void run_round(dataplane::Stage& client);
  Nanos now() const { return now_; }
  void advance_time(Nanos time) { now_ += time; }
  /// The simulated time after which a cluster that has not answered is broken.
  Nanos patience() const { return has_disk() ? 60 * kSecond : kSecond; }
  const dataplane::Registry& registry() const { return registry_; }

  /// Between these calls, each poll writes one callgrind dump, whose trigger is "ACCOUNT work" or
  /// "ACCOUNT idle", as the poll reported. The accounts are "client", "receiving" and "sending"
  /// (both of the learner), and the names of the replica's other stages.
  void start_counting();
  void stop_counting();
  /// Puts this text before the account in the triggers that follow.
  void set_trigger_prefix(std::string prefix) { trigger_prefix_ = std::move(prefix); }

 private:
  struct PolledStage {
    dataplane::Stage* stage;
    std::string account;  // empty for a stage that is not counted
  };

  explicit CountedCluster(const Options& options);
  bool has_disk() const { return config_.durability == tools::Durability::kDisk; }
  Status add_node(std::uint32_t index, const Options& options);
  void add_stage(dataplane::Stage& stage, tools::NodeKind kind);
  bool run_phase(const std::vector<PolledStage>& stages);
  bool poll_each(const std::vector<PolledStage>& stages);
  bool poll(const PolledStage& polled);

  const Order order_;
  const tools::ClusterConfig config_;
  const consensus::Configuration ring_;
  std::unique_ptr<dataplane::LocalSwitch> switch_;
  // The nodes refer to the client's batches, so they are destroyed before it.
  std::unique_ptr<statemachine::Client> client_;
  std::vector<std::unique_ptr<tools::Node>> nodes_;
  dataplane::Registry registry_;
  std::vector<PolledStage> ordering_;
  std::vector<PolledStage> execution_;
  std::vector<PolledStage> sending_;
  Nanos now_ = kSecond;
  bool counting_ = false;
  std::string trigger_prefix_;
};

}  // namespace annulus::perf
