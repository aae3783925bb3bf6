// From the decided order to a witness: which command of which value is which operation of the
// clients' history, and which of its appearances executes.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "statemachine/batch/packed_batch.h"
#include "statemachine/partition_map.h"
#include "tests/history/linearizability.h"
#include "tests/sim/checkers/credit_model.h"
#include "tests/sim/checkers/delivery_checker.h"
#include "tests/sim/checkers/placement_model.h"
#include "tests/sim/workloads/client.h"

namespace annulus::sim {

/// Walks the order as a replica must: each command of a session executes where it first appears
/// after those before it in its session, unless that is closed or it lies below the floor.
class Replay {
 public:
  /// `client_of_epoch`: the clients' names as proposers. `map`: null, or of a divided state.
  Replay(const History& history, const std::map<std::uint64_t, std::uint32_t>& client_of_epoch,
         statemachine::PartitionMap* map, Failure& failure);

  void run(const std::vector<DeliveryChecker::Chosen>& order);
  /// The history and its witness, for check_witness().
  const std::vector<Operation>& operations() const { return operations_; }
  const std::vector<Placed>& placed() const { return placed_; }
  /// The instance of each of them.
  const std::vector<std::uint64_t>& placed_at() const { return placed_at_; }
  /// The instance at which the feature level of Redis commands was reached, or 0.
  std::uint64_t redis_from() const { return redis_from_; }

  std::uint64_t duplicates() const { return duplicates_; }
  std::uint64_t repeated_reads() const { return repeated_reads_; }
  std::uint64_t stale() const { return stale_; }
  std::uint64_t too_early() const { return too_early_; }
  std::uint64_t after_close() const { return after_close_; }
  std::uint64_t unjudged() const { return unjudged_; }
  std::uint64_t of_several() const { return of_several_; }
  std::uint64_t refused_by_partitions() const { return refused_by_partitions_; }
  std::uint64_t waits_for_credit() const { return waits_for_credit_; }

 private:
  static constexpr std::uint64_t kUnknownLog = ~std::uint64_t{0};
  struct Session {
    std::uint64_t log = kUnknownLog;
    std::uint64_t floor = 0;
    std::uint64_t next = 1;  // the only new write that may be executed
    std::uint64_t last_activity = 0;
    bool closed = false;
    std::set<std::uint64_t> executed;
    std::vector<std::pair<std::uint64_t, std::uint64_t>> reads_waiting;  // for `next`; ids
  };
  struct Command {
    std::uint64_t session;
    std::uint64_t sequence;
    std::uint64_t acked_distance;
    std::uint8_t service;
    std::uint8_t flags;
    std::string body;
    bool read_only() const { return (flags & statemachine::kReadOnly) != 0; }
    bool system() const;  // of the engine, and not an atomic group
  };
  using CommandName = std::pair<std::uint64_t, std::uint64_t>;  // session, sequence

  void expect_refused(Operation& operation, CommandStatus status);
  void gather_long(const std::vector<DeliveryChecker::Chosen>& order);
  void run_value(std::uint64_t instance, const DeliveryChecker::Chosen& value);
  void raise_floor(Session& session, const Command& command, std::uint64_t instance,
                   Nanos delivered);
  void go_on(Session& session, std::uint64_t next, std::uint64_t instance, Nanos delivered);
  void run_system(std::uint64_t instance, const Command& command, Nanos delivered);
  void run_tag_command(std::uint64_t instance, const Command& command, Nanos delivered);
  bool crosses_border(const Operation& operation) const;
  void run_limit(const Command& command);
  CreditModel::Fate pass_credit(std::uint64_t instance, const Command& write,
                                const DeliveryChecker::Chosen& value);
  void run_command(std::uint32_t client, std::uint64_t instance, const Command& command,
                   Nanos delivered, CreditModel::Fate fate);
  std::uint64_t operation_of(std::uint64_t log, const Command& command) const;
  std::uint64_t write_of_crashed(std::uint64_t log, const Command& command) const;
  bool is_unlisted_read(std::uint64_t log, const Command& command) const;
  void match_unnamed_sessions(const std::vector<DeliveryChecker::Chosen>& order);
  void give_up_unnamed_sessions();
  void find_log(const Command& command);
  std::vector<Command> commands_of(const DeliveryChecker::Chosen& value);

  const History& history_;
  const std::map<std::uint64_t, std::uint32_t>& client_of_epoch_;
  Failure& failure_;
  const statemachine::PartitionMap* const map_;
  PlacementModel placement_;
  CreditModel credit_;
  const bool writes_keep_alive_;
  std::vector<Operation> operations_;
  std::vector<Placed> placed_;
  std::vector<std::uint64_t> placed_at_;
  std::map<std::uint64_t, Session> sessions_;
  std::map<CommandName, std::string> long_bodies_;                          // of their pieces
  std::map<std::uint8_t, std::map<std::uint32_t, std::uint64_t>> reports_;  // by service, replica
  std::optional<Limits> limits_;
  std::uint16_t feature_level_ = 1;
  std::uint64_t redis_from_ = 0;
  std::set<std::uint64_t> reads_seen_;
  statemachine::BatchUnpacker unpacker_{1};
  std::uint64_t duplicates_ = 0;
  std::uint64_t repeated_reads_ = 0;
  std::uint64_t stale_ = 0;
  std::uint64_t too_early_ = 0;
  std::uint64_t after_close_ = 0;
  std::uint64_t unjudged_ = 0;
  /// By log and session, and then by sequence. It only remembers what write_of_crashed() has said.
  mutable std::map<std::pair<std::uint64_t, std::uint64_t>, std::map<std::uint64_t, std::uint64_t>>
      writes_of_crashed_;
  std::uint64_t of_several_ = 0;
  std::uint64_t refused_by_partitions_ = 0;
  std::uint64_t waits_for_credit_ = 0;
};

}  // namespace annulus::sim
