// Executes the engine's own commands: those of sessions, pieces of long commands, memory limits,
// partitions, tag rules, settings and credit. The sequencer's core owns it.
#pragma once

#include <cstdint>
#include <optional>
#include <span>

#include "statemachine/execution/execution_context.h"
#include "statemachine/execution/sequencer/division.h"
#include "statemachine/execution/sequencer/internal_proposal.h"
#include "statemachine/execution/sequencer/replicated_limits.h"
#include "statemachine/execution/sequencer/tag_rule_commands.h"
#include "statemachine/execution/worker/service_caller.h"
#include "statemachine/execution/worker_counters.h"

namespace annulus::statemachine {

/// The bytes of an Outcome are valid until the next call.
class SystemCommands {
 public:
  /// `division` is null if the state is not divided. All arguments outlive it.
  SystemCommands(ExecutionContext& context, ReplicatedLimits& limits, Division* division,
                 InternalProposal& proposal, WorkerCounters& counters)
      : context_(context),
        sessions_(context.state.sessions),
        limits_(limits),
        division_(division),
        proposal_(proposal),
        counters_(counters) {}

  /// Whether the command changes what workers rely on, so that all of them must be idle.
  bool is_barrier(const Command& command) const {
    return command.header->service == kSystemService &&
           (limits_.parse(command) != nullptr || tag_rules_.accepts(command) ||
            (division_ != nullptr && division_->is_due(command)));
  }
  /// False while the replica has not heard which partitions it is to keep at this barrier.
  bool can_pass(const Command& barrier) const;
  /// Whether the command is a client's write, which its session has to admit first.
  bool needs_admission(const Command& command) const;

  /// Executes a command of kSystemService other than an atomic group or a long command. Returns
  /// nothing if it is not to be answered yet. `activity` is as in SessionDirectory.
  std::optional<Outcome> execute(const Command& command, const BatchHeader& batch,
                                 consensus::Instance instance, consensus::Instance activity);
  /// Whether the command asks for a session, with or without a name.
  bool opens_session(const Command& command) const;
  /// Whether the command is a valid one that numbers a named session's writes or closes its name.
  bool changes_name(const Command& command) const;
  /// The answer to a request for a session, if that was executed and may be told.
  std::optional<Outcome> opened_session(const Command& command, const BatchHeader& batch);
  /// Returns null unless the command is a valid page, at a feature level that has those.
  const SettingsPage* settings_page(const Command& command) const;
  TagRuleCommands& tag_rules() { return tag_rules_; }

 private:
  void forget_borders();
  std::optional<Outcome> open_session(const Command& command, const BatchHeader& batch,
                                      consensus::Instance instance);
  CommandStatus open_in_directory(const Command& command, const SessionOpener& opener,
                                  consensus::Instance instance);
  CommandStatus change_name(const Command& command);
  CommandStatus end_session(const Command& command, bool expires);
  CommandStatus keep_alive(const Command& command, consensus::Instance instance);
  CommandStatus keep_piece(const Command& command, consensus::Instance activity);

  ExecutionContext& context_;
  SessionDirectory& sessions_;
  ReplicatedLimits& limits_;
  Division* const division_;
  InternalProposal& proposal_;
  WorkerCounters& counters_;
  TagRuleCommands tag_rules_{context_};
  NamedSession opened_{};  // the reply to the last request for a session
};

}  // namespace annulus::statemachine
