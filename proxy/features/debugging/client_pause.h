// CLIENT PAUSE for the connections of one thread. A held command stays in its connection's input,
// and is looked at again when the pause ends. A pause of writes lets scripts with the flag
// no-writes pass, so this class asks the cluster for the flags of each stored script that is
// called.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <utility>

#include "proxy/cluster/background_job.h"
#include "proxy/cluster/session_pool.h"
#include "proxy/connections/connection_table.h"

namespace annulus::proxy {

class ClientPause final : public BackgroundJob {
 public:
  enum class Mode : std::uint8_t { kOff, kWrites, kAll };

  ClientPause(ThreadState& state, PerThread<ClientPause>& pauses, SessionPool& sessions,
              ConnectionTable& connections)
      : state_(state), sessions_(sessions), connections_(connections) {
    pauses.push_back(this);
  }

  /// Returns true if the connection must wait with this command.
  bool holds(Connection& connection, const CommandInfo& command, redis::Arguments arguments,
             Nanos now);
  /// Begins a pause. One that has begun becomes neither shorter nor weaker.
  void extend(Mode mode, Nanos ends_at);
  void end();

  void poll(Nanos now) override {
    if (mode_ != Mode::kOff) now >= ends_at_ ? end() : send_questions(now);
  }
  /// Returns the end of the pause, or kNever without one.
  Nanos deadline(Nanos /*now*/) const override { return ends_at_; }
  void on_answer(const statemachine::Completion& completion, Nanos now) override;

 private:
  struct Script {
    std::uint64_t id = 0;  // of its question, or 0 if that has to be sent
    bool only_reads = false;
  };

  bool may_write(const CommandInfo& command, redis::Arguments arguments);
  bool may_write(const Transaction& transaction);
  void send_questions(Nanos now);
  void retry_held();

  ThreadState& state_;
  SessionPool& sessions_;
  ConnectionTable& connections_;
  Mode mode_ = Mode::kOff;
  Nanos ends_at_ = kNever;
  /// The scripts that were called during this pause, by the command and its first argument.
  std::map<std::pair<std::string_view, std::string>, Script> scripts_;
  std::uint64_t id_last_ = 0;
};

/// Executes CLIENT PAUSE or CLIENT UNPAUSE for all threads.
void execute_client_pause(ConnectionTable& connections, const PerThread<ClientPause>& pauses,
                          redis::Arguments arguments, Nanos now, RespWriter& writer);

}  // namespace annulus::proxy
