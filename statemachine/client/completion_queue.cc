#include "statemachine/client/completion_queue.h"

#include "dataplane/defect.h"

namespace annulus::statemachine {

void CompletionQueue::finish(PendingBatch& batch, std::uint32_t index, CommandStatus status,
                             std::span<const std::byte> reply, Nanos now) {
  PendingCommand& command = batch.commands[index];
  command.done = true;
  --batch.unanswered;
  if (context_.merger != nullptr) context_.merger->forget({batch.sequence, index});
  if (command.kind == PendingCommand::Kind::kPiece) return;
  ClientSession& session = sessions_[command.session];
  const bool is_ordered = !consensus::Reader::reads(batch.sequence);
  // The command may have been executed before, in an earlier batch, or in this one under another
  // coordinator. So a refusal of the repetition does not show that it was never executed.
  const bool is_doubtful =
      status == CommandStatus::kNoSuchSession
          ? batch.reordered || (is_ordered && sender_.proposer().repeated(batch.sequence))
          : status == CommandStatus::kStaleSequence && batch.reordered;
  if (is_doubtful && !DEFECT(kRefusalBelieved)) {
    if (status == CommandStatus::kNoSuchSession) session.mark_expired();
    status = CommandStatus::kOutcomeUnknown;
    reply = {};
  }
  if (command.kind != PendingCommand::Kind::kCommand) {
    return sessions_.on_request_ended(command, status, reply);
  }
  if (command.sequence == 0) {
    session.on_read_answered();
  } else if (status == CommandStatus::kOutcomeUnknown) {
    session.give_up(command.sequence);
  } else {
    session.on_answered(command.sequence);
  }
  sender_.reads().on_ended(command.stream, is_ordered);
  if (status == CommandStatus::kOutcomeUnknown) {
    context_.count(ClientCounter::kOutcomeUnknown);
  } else {
    sender_.reads().on_answered(batch, command.stream);
    context_.count(ClientCounter::kCompletions);
    latency_.record(static_cast<std::uint64_t>(now - command.submitted));
  }
  const bool stale = batch.stale && batch.from != consensus::kLatest;
  push({command.tag, SessionHandle{command.session}, status, reply, now - command.submitted,
        stale ? batch.as_of : consensus::Instance{}});
}

void CompletionQueue::fail_unsent(const PendingCommand& command, CommandStatus status, Nanos now) {
  sessions_[command.session].give_up(command.sequence);
  sender_.reads().on_ended(command.stream, true);
  context_.count(ClientCounter::kCompletions);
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
  context_.sink.on_completions(completions_, now);
  completions_.clear();
}

}  // namespace annulus::statemachine
