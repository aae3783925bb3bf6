// Takes the commands that a client's user submits, and sends each one on its way at a moment that
// keeps its session's order. A write waits until the reads before it have completed, because a read
// that is asked again sees the state of that later time. A read behind a write that is in flight
// gets a sequence and is executed once, as a write is (docs/internals/reads.md). Sessions take
// turns with the costly commands that the AdmissionControl lets through.
#pragma once

#include <array>
#include <cstdint>
#include <optional>
#include <span>

#include "statemachine/client/fair_queue.h"
#include "statemachine/client/held_commands.h"
#include "statemachine/client/long_command_sender.h"
#include "statemachine/client/read_dispatcher.h"

namespace annulus::statemachine {

class CommandSequencer {
 public:
  CommandSequencer(ClientContext& context, ClientSessions& sessions, ReadQueues& queues,
                   BatchSender& sender, CompletionQueue& completions, ReadDispatcher& dispatcher,
                   LongCommandSender& long_commands)
      : context_(context),
        sessions_(sessions),
        queues_(queues),
        sender_(sender),
        completions_(completions),
        dispatcher_(dispatcher),
        long_commands_(long_commands),
        held_(context.options.sessions_max) {}

  /// Implements Client::submit_at() for a session that is ready.
  SubmitOutcome submit(const Submission& submission, Nanos now, std::span<std::byte>& body);
  /// Ends the held commands that are overdue. Each gets `extension` once before that.
  void expire(Nanos extension, Nanos now);
  /// Sends the held commands whose turn has come, and returns when to be called again.
  Nanos poll(Nanos now) { return held_.empty() ? kNever : release_all(now); }

 private:
  bool is_long(const Submission& submission) const {
    return submission.bytes > whole_body_bytes_max(context_.options.value_bytes_max);
  }
  bool is_short_read(const Submission& submission) const {
    return (submission.flags & kReadOnly) != 0 && !is_long(submission);
  }
  bool must_wait(const Submission& submission);
  Admittance judge(const Submission& submission, Nanos now);
  bool is_admitted(const Submission& submission, Nanos now);
  void classify(HeldCommands::Held& held);
  bool admit_held(HeldCommands::Held& held, Nanos now);
  void give_turns(bool is_heavy, Nanos now);
  bool is_too_late(const PendingCommand& command, Nanos now) const;
  bool follows_write(const Submission& read);
  bool only_reads(const HeldCommands::Held& read);
  bool has_window_for(const Submission& submission);
  SubmitOutcome hold(const Submission& submission, std::span<std::byte>& body);
  Nanos release_all(Nanos now);
  bool release(std::uint32_t session, Nanos now);
  void end_held(const Submission& submission, CommandStatus status, Nanos now);
  void on_released(std::uint32_t session);
  SubmitOutcome queue_read(const Submission& read, const PendingCommand& command,
                           std::span<std::byte>& body);
  SubmitOutcome announce_number(const PendingCommand& write, Nanos now);
  SubmitOutcome start(const Submission& submission, Nanos now, std::span<std::byte>& body);
  consensus::PartitionMask partitions_for(const Submission& submission) const;

  ClientContext& context_;
  ClientSessions& sessions_;
  ReadQueues& queues_;
  BatchSender& sender_;
  CompletionQueue& completions_;
  ReadDispatcher& dispatcher_;
  LongCommandSender& long_commands_;
  HeldCommands held_;
  /// The sessions whose first held command is costly: with light commands, and with heavy ones.
  std::array<FairQueue<std::uint32_t>, 2> turns_;
  std::optional<std::uint32_t> turn_;  // the session that may send one such command now
  Nanos next_deadline_ = kNever;       // No held command has an earlier one.
};

}  // namespace annulus::statemachine
