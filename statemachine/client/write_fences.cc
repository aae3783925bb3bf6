#include "statemachine/client/write_fences.h"

#include <algorithm>
#include <utility>

namespace annulus::statemachine {

void WriteFences::on_given_up(const PendingCommand& write) {
  const ClientSession& session = sessions_[write.session];
  const Unsettled first{.session = write.session,
                        .session_id = session.opened_id,
                        .number_first = ++context_.writes_given_up};
  Unsettled& writes = unsettled_.try_emplace(session.opener_sequence, first).first->second;
  writes.sequence_last = std::max(writes.sequence_last, write.sequence);
  has_work_ = true;
}

void WriteFences::on_fence_ended(const PendingCommand& fence, CommandStatus status) {
  const auto found = unsettled_.find(fence.tag);
  CHECK(found != unsettled_.end() && found->second.sent_floor != 0);
  Unsettled& writes = found->second;
  const std::uint64_t floor = std::exchange(writes.sent_floor, 0);
  has_work_ = true;
  // A session that has ended executes no more writes.
  if (status != CommandStatus::kOk && status != CommandStatus::kNoSuchSession) return;
  if (floor > writes.sequence_last) {
    unsettled_.erase(found);
  } else {
    writes.number_first = writes.sent_number_last + 1;
  }
}

void WriteFences::send_and_count(BatchSender& sender, Nanos now) {
  has_work_ = false;
  std::uint64_t fenced = context_.writes_given_up;
  for (auto& [opener_sequence, writes] : unsettled_) {
    has_work_ |= writes.sent_floor == 0 && !send(opener_sequence, writes, sender, now);
    fenced = std::min(fenced, writes.number_first - 1);
  }
  CHECK(fenced >= context_.writes_fenced);
  context_.writes_fenced = fenced;
}

/// Returns false if the fence has to wait.
bool WriteFences::send(std::uint64_t opener_sequence, Unsettled& writes, BatchSender& sender,
                       Nanos now) {
  // The floor would also end the earlier writes that still have time.
  const ClientSession& session = sessions_[writes.session];
  if (session.opener_sequence == opener_sequence && session.acked_below <= writes.sequence_last) {
    return false;
  }
  // A batch whose commands have all timed out is discarded, unless the fence joins it.
  const PendingBatch* const filling = sender.builder().batch();
  if (filling != nullptr && filling->unanswered == 0 && !sender.flush(now)) return false;
  const CommandHeader header{.session = writes.session_id, .sequence = writes.sequence_last + 1};
  const PendingCommand fence{.tag = opener_sequence,
                             .submitted = now,
                             .deadline = now + context_.options.deadline,
                             .kind = PendingCommand::Kind::kFence};
  const SystemHead body{raw(SystemCommand::kKeepAlive), {}};
  if (!sender.add_system_command(header, body, {}, fence, now)) return false;
  writes.sent_floor = header.sequence;
  writes.sent_number_last = context_.writes_given_up;
  return true;
}

}  // namespace annulus::statemachine
