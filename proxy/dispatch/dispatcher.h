// Parses the input of one thread's connections, checks each command, and hands it to the part that
// executes it. Key-value and B-tree commands work on separate key spaces. FLUSHDB empties one
// database of the first, and FLUSHALL empties both in one atomic command.
#pragma once

#include <cstdint>
#include <string_view>

#include "proxy/cluster/script_spreader.h"
#include "proxy/features/access/access_control.h"
#include "proxy/features/blocking/blocked_commands.h"
#include "proxy/features/debugging/monitors.h"
#include "proxy/features/pubsub/subscribers.h"
#include "proxy/features/sentinel/sentinel.h"
#include "proxy/features/transactions/transaction_commands.h"

namespace annulus::proxy {

/// Why a connection's input was not followed further.
enum class Progress : std::uint8_t {
  kStarved,  // No whole command is left.
  kYielded,  // It has used its share of this turn.
  kWaiting,  // The cluster takes no command now.
  kPaused,   // Too many of its replies are unread or pending.
  kClosing,
};

class Dispatcher {
 public:
  /// The features of the Dispatcher's own thread.
  struct Features {
    BlockedCommands& blocked;
    Subscribers& subscribers;
    Tracking& tracking;
    ClientPause& client_pause;
    Monitors& monitors;
    LoginReview& logins;
    LocalCommands& local;
  };

  Dispatcher(ThreadState& state, ConnectionTable& connections, ReplyMemory& memory,
             ReplyQueue& replies, ClockSync& clock, Submitter& submitter, SettingsSync& settings,
             ScriptSpreader& scripts, const Features& features,
             const PerThread<BlockedCommands>& all_blocked);

  /// Call it before a client of the Sentinel port arrives. Only the first thread has those.
  void set_sentinel(Sentinel& sentinel) { sentinel_ = &sentinel; }

  /// Executes the commands at the start of `input`, and removes them from it.
  Progress run(Connection& connection, std::string_view& input, Nanos now);
  /// Writes the reply to the command of `slot`.
  void render(Connection& connection, Slot& slot, const statemachine::Completion& completion,
              Nanos now, RespWriter& writer);
  void trim_memory() { arguments_.shrink(); }

 private:
  // These return false if the connection must wait. The command is then looked at again.
  bool check_and_execute(Connection& connection, Nanos now);
  bool execute(Connection& connection, const CommandInfo& command, Nanos now);
  bool execute_tracked(Connection& connection, const CommandInfo& command, Nanos now);
  bool execute_replicated(Connection& connection, const CommandInfo& command, Nanos now);
  bool execute_local(Connection& connection, const CommandInfo& command, Nanos now);
  bool set_cluster_parameter(Connection& connection, const CommandInfo& command,
                             std::size_t argument, Nanos now);
  bool change_settings(Connection& connection, SettingsSync::Edit edit, Nanos now);
  bool start_blocking(Connection& connection, Nanos now);
  bool change_subscriptions(Connection& connection, const CommandInfo& command, Nanos now);
  bool reset(Connection& connection);

  bool moves_to_block(Connection& connection);
  const CommandInfo* look_up(Connection& connection);
  Gate check_access(Connection& connection, const CommandInfo& command, Nanos now);
  Gate check_observed(Connection& connection, const CommandInfo& command, Nanos now);
  void reject(Connection& connection, const CommandInfo& command, std::string_view error);
  bool answer_in_subscriber_mode(Connection& connection, const CommandInfo& command);
  void choose_replies(Connection& connection, std::string_view mode);

  ThreadState& state_;
  ConnectionTable& connections_;
  ReplyMemory& memory_;
  ReplyQueue& replies_;
  ClockSync& clock_;
  Submitter& submitter_;
  SettingsSync& settings_;
  ScriptSpreader& scripts_;
  const Features features_;
  const PerThread<BlockedCommands>& all_blocked_;
  Sentinel* sentinel_ = nullptr;
  AccessControl access_{state_, submitter_, settings_, features_.logins};
  Arguments arguments_;  // of the present command
  TransactionCommands transactions_{state_,     memory_,         replies_,          clock_,
                                    submitter_, features_.local, features_.tracking};
};

}  // namespace annulus::proxy
