#include "statemachine/client/completion_queue.h"

#include "consensus/wire/read_messages.h"
#include "dataplane/prefetch.h"
#include "statemachine/batch/stream_reads.h"
#include "statemachine/batch/write_id.h"
#include "statemachine/sessions/session_names.h"

namespace annulus::statemachine {
namespace {

/// The other answers are given without executing the command, so they say nothing about its cost.
bool is_result_of_service(CommandStatus status) {
  using enum CommandStatus;
  return status < kTryAgain && status != kNoSuchSession && status != kStaleSequence &&
         status != kOtherPartition;
}

bool is_answered_by_replier(const PendingBatch& batch) {
  const std::uint16_t named = reinterpret_cast<const BatchHeader*>(batch.bytes.data())->replier;
  return named == kAnyReplica || named == batch.answered_by ||
         (batch.answered_by < 16 && (batch.repliers >> batch.answered_by & 1U) != 0);
}

}  // namespace

void CompletionQueue::finish(PendingBatch& batch, std::uint32_t index, CommandStatus status,
                             std::span<const std::byte> reply, Nanos now) {
  // Replies mostly come in the order of their batch, which has left the cache since it was sent.
  constexpr std::uint32_t kAhead = 4;
  if (index + 2 * kAhead < batch.count()) {
    dataplane::prefetch_to_write(&batch.commands[index + 2 * kAhead]);
    sender_.reads().prefetch(batch.commands[index + kAhead].stream);
  }
  PendingCommand& command = batch.commands[index];
  command.done = true;
  --batch.unanswered;
  if (context_.merger != nullptr) context_.merger->forget({batch.sequence, index});
  if (command.kind == PendingCommand::Kind::kPiece) return;
  if (command.kind == PendingCommand::Kind::kFence) return fences_.on_fence_ended(command, status);
  ClientSession& session = sessions_[command.session];
  const bool is_ordered = !consensus::Reader::reads(batch.sequence);
  const bool stale = batch.stale && batch.from != consensus::kLatest;
  const auto stale_as_of = stale ? batch.as_of : consensus::Instance{};
  if (context_.admission.is_of_interest(command.cost, reply.size())) [[unlikely]] {
    learn_cost(batch, command, status, reply.size());
  }
  if (command.read) {
    if (!is_positioned_batch(batch.sequence)) sender_.reads().on_ended(command.stream, is_ordered);
    if (status != CommandStatus::kOutcomeUnknown)
      sender_.reads().on_answered(batch, command.stream);
    return finish_read(command.read, {status, reply, batch.position, stale_as_of}, now);
  }
  // The command may have been executed before, in an earlier batch, or in this one under another
  // coordinator. So a refusal of the repetition does not show that it was never executed.
  const bool is_doubtful =
      status == CommandStatus::kNoSuchSession
          ? batch.reordered || (is_ordered && sender_.proposer().repeated(batch.sequence))
          : status == CommandStatus::kStaleSequence && batch.reordered;
  if (is_doubtful) {
    if (status == CommandStatus::kNoSuchSession) session.mark_expired();
    status = CommandStatus::kOutcomeUnknown;
    reply = {};
  }
  if (command.kind != PendingCommand::Kind::kCommand) {
    return sessions_.on_request_ended(command, status, reply);
  }
  const bool is_write = command.sequence != 0 && !command.is_sequenced_read;
  const bool needs_fence = is_write && status == CommandStatus::kOutcomeUnknown;
  if (needs_fence) {
    fences_.on_given_up(command);
    session.stop_if_named();
  }
  if (session.name != nullptr && is_write) status = settle_named_write(session, status);
  if (command.is_sequenced_read && status == CommandStatus::kReplyDropped) {
    status = CommandStatus::kOutcomeUnknown;
  }
  if (command.sequence == 0) {
    session.on_read_answered();
  } else if (status == CommandStatus::kOutcomeUnknown) {
    session.give_up(command.sequence);
  } else {
    session.on_answered(command.sequence);
  }
  context_.admission.release(command.cost);
  sender_.reads().on_ended(command.stream, is_ordered);
  if (status == CommandStatus::kOutcomeUnknown) {
    context_.count(ClientCounter::kOutcomeUnknown);
  } else {
    sender_.reads().on_answered(batch, command.stream);
    context_.count(ClientCounter::kCompletions);
    latency_.record(static_cast<std::uint64_t>(now - command.submitted));
  }
  if (reads_.is_ordered(command.stream)) reads_.on_write_ended(command.stream, needs_fence);
  push({command.tag, SessionHandle{command.session}, status, reply, now - command.submitted,
        stale_as_of, consensus::Instance{batch.position / 2},
        is_write ? write_id_of(session.opened_id, command.sequence) : 0});
}

/// The caller sends a write that ends with kNoSpace again under the same number, so only a write
/// that has not counted may end that way.
CommandStatus CompletionQueue::settle_named_write(ClientSession& session,
                                                  CommandStatus status) const {
  if (status == kNameStopped) {
    session.stop_if_named();
    return CommandStatus::kNoSpace;
  }
  const bool stops_when_full = context_.options.client_server ||
                               context_.configuration.versions.rules().stops_names_when_full();
  return status == CommandStatus::kNoSpace && stops_when_full ? CommandStatus::kRefused : status;
}

/// An answer that a replica has taken from its cache comes without a report, whatever it once cost.
/// A long reply has left its batch, and its size alone makes the kind costly.
void CompletionQueue::learn_cost(const PendingBatch& batch, const PendingCommand& command,
                                 CommandStatus status, std::size_t reply_bytes) {
  if (!is_result_of_service(status)) return;
  using enum AdmissionControl::Evidence;
  const consensus::Proposer& proposer = sender_.proposer();
  auto evidence = kCheap;
  if (command.is_reported || (command.sequence != 0 && !proposer.outstanding(batch.sequence))) {
    evidence = kReported;
  } else if (command.sequence != 0 && (batch.reordered || (!proposer.is_unqueried(batch.sequence) &&
                                                           !is_answered_by_replier(batch)))) {
    evidence = kNone;
  }
  context_.admission.on_answer({command.cost, command.stream}, evidence, reply_bytes);
}

void CompletionQueue::finish_read(ReadTicket read, const ReadQueues::Answer& answer, Nanos now) {
  const std::size_t first = completions_.size();
  reads_.on_answer(read, answer, now, completions_);
  count_reads_from(first);
}

void CompletionQueue::expire_reads(Nanos extension, Nanos now) {
  if (now < reads_.next_deadline()) return;
  const std::size_t first = completions_.size();
  reads_.expire(extension, now, completions_);
  count_reads_from(first);
  hand_over(now);
}

inline void CompletionQueue::count_reads_from(std::size_t first) {
  for (const Completion& read : std::span(completions_).subspan(first)) {
    --outstanding_;
    if (sessions_[raw(read.session)].closing) sessions_.release_if_done(raw(read.session));
    if (read.status == CommandStatus::kOutcomeUnknown) {
      context_.count(ClientCounter::kOutcomeUnknown);
    } else if (read.status == kPositionLost) {
      context_.count(ClientCounter::kPositionsLost);
    } else {
      context_.count(ClientCounter::kCompletions);
      latency_.record(static_cast<std::uint64_t>(read.latency));
    }
  }
}

void CompletionQueue::fail_unsent(const PendingCommand& command, CommandStatus status, Nanos now) {
  sessions_[command.session].give_up(command.sequence);
  sessions_[command.session].stop_if_named();
  context_.admission.release(command.cost);
  sender_.reads().on_ended(command.stream, true);
  if (reads_.is_ordered(command.stream)) reads_.on_write_ended(command.stream, false);
  fail_held(command, status, now);
}

void CompletionQueue::fail_held(const PendingCommand& command, CommandStatus status, Nanos now) {
  context_.count(status == CommandStatus::kOutcomeUnknown ? ClientCounter::kOutcomeUnknown
                                                          : ClientCounter::kCompletions);
  push({command.tag, SessionHandle{command.session}, status, {}, now - command.submitted});
}

inline void CompletionQueue::push(const Completion& completion) {
  ClientSession& session = sessions_[raw(completion.session)];
  if (completion.status == CommandStatus::kNoSuchSession) session.mark_expired();
  if (session.closing) sessions_.release_if_done(raw(completion.session));
  --outstanding_;
  completions_.push_back(completion);
}

void CompletionQueue::hand_over(Nanos now) {
  if (completions_.empty()) return;
  if (has_tasks_) [[unlikely]] {
    hand_over_to_tasks(now);
  }
  if (!completions_.empty()) context_.sink.on_completions(completions_, now);
  completions_.clear();
  reads_.release_replies();
}

/// A callback may open a session with the handle of a completion, so the owners are found first.
void CompletionQueue::hand_over_to_tasks(Nanos now) {
  std::erase_if(completions_, [this](const Completion& each) {
    const ClientSession& session = sessions_[raw(each.session)];
    if (session.task != nullptr) of_tasks_.emplace_back(session.task, each);
    return session.is_of_task;
  });
  for (const auto& [task, completion] : of_tasks_) task->on_completions({&completion, 1}, now);
  of_tasks_.clear();
}

}  // namespace annulus::statemachine
