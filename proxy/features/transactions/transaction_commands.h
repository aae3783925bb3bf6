// MULTI, EXEC, DISCARD and WATCH, for the connections of one thread. What a connection has queued
// becomes one atomic command of the cluster. The methods that return a bool return false if the
// connection must wait, and are then called again.
#pragma once

#include <array>
#include <span>
#include <vector>

#include "proxy/cluster/submitter.h"
#include "proxy/features/administration/local_commands.h"
#include "proxy/features/tracking/tracking.h"

namespace annulus::proxy {

class TransactionCommands {
 public:
  TransactionCommands(ThreadState& state, ReplyMemory& memory, ReplyQueue& replies,
                      ClockSync& clock, Submitter& submitter, LocalCommands& local,
                      Tracking& tracking)
      : state_(state),
        memory_(memory),
        replies_(replies),
        clock_(clock),
        submitter_(submitter),
        local_(local),
        tracking_(tracking) {}

  /// Executes MULTI, EXEC, DISCARD or WATCH.
  bool control(Connection& connection, const CommandInfo& command, redis::Arguments arguments,
               Nanos now);
  /// Adds a command to the open transaction.
  bool queue(Connection& connection, const CommandInfo& command, redis::Arguments arguments,
             Nanos now);
  /// Executes an INFO or a CONFIG GET that reports figures of the cluster, as a transaction that
  /// asks for them first. The reply omits them if the cluster is silent.
  bool report(Connection& connection, const CommandInfo& command, redis::Arguments arguments,
              Nanos now);
  /// Takes a transaction's notes, and writes its reply.
  void render(Connection& connection, ReplyShape shape, ByteChain& notes,
              const statemachine::Completion& completion, Nanos now, RespWriter& writer);

 private:
  bool watch(Connection& connection, redis::Arguments arguments, Nanos now);
  bool exec(Connection& connection, Nanos now);
  void refuse(Connection& connection, Submitter::Outcome outcome, std::uint32_t body_bytes,
              Nanos now);
  bool add_request(Transaction& transaction) {
    return transaction.add(chunks_, builder_.request(), scratch_);
  }
  bool add_local(Transaction& transaction, const CommandInfo& command, redis::Arguments arguments);

  ThreadState& state_;
  ReplyMemory& memory_;
  ReplyQueue& replies_;
  ClockSync& clock_;
  Submitter& submitter_;
  LocalCommands& local_;
  Tracking& tracking_;
  ChunkPool& chunks_ = memory_.chunks();
  RequestBuilder& builder_ = submitter_.builder();
  std::vector<char> notes_;  // of the transaction that is being answered
  std::array<std::byte, InputBuffer::kBlockBytes> scratch_;
};

}  // namespace annulus::proxy
