// Ends a client's commands. It updates their sessions and streams, and collects their completions
// until it hands them to the user's sink in a burst.
#pragma once

#include <cstdint>
#include <span>
#include <utility>
#include <vector>

#include "statemachine/client/write_fences.h"

namespace annulus::statemachine {

class CompletionQueue {
 public:
  CompletionQueue(ClientContext& context, ClientSessions& sessions, BatchSender& sender,
                  ReadQueues& reads, WriteFences& fences)
      : context_(context), sessions_(sessions), sender_(sender), reads_(reads), fences_(fences) {
    completions_.reserve(kCommandsPerBatchMax);
  }

  void on_submitted() { ++outstanding_; }
  std::uint32_t outstanding() const { return outstanding_; }
  const dataplane::Histogram& latency() const { return latency_; }

  /// Ends the batch's command `index`. `reply` must stay valid until hand_over().
  void finish(PendingBatch& batch, std::uint32_t index, CommandStatus status,
              std::span<const std::byte> reply, Nanos now);
  /// Ends one attempt of a read of an ordered stream.
  void finish_read(ReadTicket read, const ReadQueues::Answer& answer, Nanos now);
  /// See ReadQueues::expire().
  void expire_reads(Nanos extension, Nanos now);
  /// Ends a write that was never in a batch.
  void fail_unsent(const PendingCommand& command, CommandStatus status, Nanos now);
  /// Ends a command that has no sequence, and is in no stream's queue.
  void fail_held(const PendingCommand& command, CommandStatus status, Nanos now);
  /// Calls the sink and the tasks, which may submit commands.
  void hand_over(Nanos now);
  /// From now on, a session may be that of a ClientTask.
  void expect_tasks() { has_tasks_ = true; }

 private:
  CommandStatus settle_named_write(ClientSession& session, CommandStatus status) const;
  void learn_cost(const PendingBatch& batch, const PendingCommand& command, CommandStatus status,
                  std::size_t reply_bytes);
  void push(const Completion& completion);
  void count_reads_from(std::size_t first);
  void hand_over_to_tasks(Nanos now);

  ClientContext& context_;
  ClientSessions& sessions_;
  BatchSender& sender_;
  ReadQueues& reads_;
  WriteFences& fences_;
  std::vector<Completion> completions_;
  std::vector<std::pair<ClientTask*, Completion>> of_tasks_;
  bool has_tasks_ = false;
  std::uint32_t outstanding_ = 0;
  dataplane::Histogram latency_;
};

}  // namespace annulus::statemachine
