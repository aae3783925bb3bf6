// Keeps the services' memory limits in the replicated state, so that no local setting changes the
// result of a command. Each replica reports its configured memory through the order, and an
// operator may request a lower limit. The limit in force is the smallest of these values.
// The sequencer's core owns it.
#pragma once

#include <cstdint>
#include <span>
#include <string>
#include <vector>

#include "dataplane/counters.h"
#include "statemachine/batch/index_weight.h"
#include "statemachine/execution/memory_limit.h"
#include "statemachine/execution/sequencer/internal_proposal.h"
#include "statemachine/import/unlogged_limit.h"
#include "statemachine/service.h"
#include "statemachine/storage/engine_state.h"

namespace annulus::statemachine {

struct LimitOptions {
  /// Whether this replica reports its memory. False where nothing is ordered.
  bool reports = false;
  /// All replicas of the cluster; the reports of others are dropped. Empty if they are not known.
  std::vector<consensus::NodeId> replicas = {};
  /// By service id, what this replica reports. Missing or 0 means all that it has reserved.
  std::vector<std::uint64_t> configured_bytes = {};
  /// By service id, the confirmed limit of an earlier release, whose log holds none. Missing or 0
  /// if it is not known; UINT64_MAX if, besides, the replica's own files are of that release.
  std::vector<std::uint64_t> upgrade_bytes = {};
  bool logs = true;  // changes are reported on stderr
};

enum class LimitGauge : std::uint8_t {
  kUsedBytes,
  kLimitBytes,
  kReservedBytes,
  kCanFreeSpace,
  kUncountedBytes,  // see IndexWeight
  kCount
};

class ReplicatedLimits {
 public:
  /// `services` are indexed by id. They and `entries`, the replicated limits, outlive this.
  ReplicatedLimits(const LimitOptions& options, consensus::NodeId node,
                   const std::vector<Service*>& services, std::vector<LimitEntry>& entries);

  /// True until the first limits are ordered. No client may learn of a session before that, so
  /// that no write can be ordered ahead of them.
  bool awaited() const;

  /// The command's body if it is a well-formed LimitCommand, otherwise null.
  const LimitCommand* parse(const Command& command) const;
  /// Executes a parsed command while the workers are idle. `own` says that this process proposed
  /// it. A request for more than the replicas have is answered kRefused, and `reply` is then what
  /// they have.
  CommandStatus execute(const LimitCommand& command, bool own, std::span<const std::byte>& reply);

  /// Gives the services the limits of a state that was just installed.
  void apply();

  /// Proposes this replica's report if the state lacks it.
  void propose(InternalProposal& proposal, Nanos now);

  /// Updates the gauges. No command may be executing.
  void publish();
  void add_counters(dataplane::Registry& registry, const std::string& node) const;

 private:
  struct Limited {
    std::uint8_t id = 0;
    const char* name = nullptr;
    MemoryLimit* service = nullptr;
    const IndexWeight* index = nullptr;
    std::uint64_t configured_bytes = 0;
    UnloggedLimit initial;  // in force while the state holds no limit
    std::uint64_t limit_bytes = 0;
    dataplane::Counters<LimitGauge> gauges;
  };

  const Limited* find(std::uint8_t service) const;
  bool is_listed(std::uint32_t node) const;
  std::vector<LimitCommand> missing_reports() const;

  const LimitOptions options_;
  const consensus::NodeId node_;
  std::vector<LimitEntry>& entries_;
  std::vector<Limited> limited_;
  bool caught_up_ = false;  // a proposal of this process was executed
  bool forgets_ = true;     // see missing_reports()
  bool reported_ = false;   // the present state needs no further report
  u64le reply_{};
};

}  // namespace annulus::statemachine

template <>
struct annulus::dataplane::CounterNames<annulus::statemachine::LimitGauge> {
  static constexpr std::array<const char*, 5> names = {
      "used_bytes", "limit_bytes", "reserved_bytes", "can_free_space", "uncounted_bytes"};
};
