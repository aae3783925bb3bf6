// The worker's part in execution while no other worker executes: it lets commands through in
// groups, has the services run them, and keeps and sends what was answered.
#include <algorithm>

#include "statemachine/on_demand_restore.h"
#include "statemachine/worker.h"

namespace annulus::statemachine {

using Admission = SessionTable::Admission;

/// Admits and executes commands from `first` on, up to the first that must wait for their outcome.
/// Returns where to go on.
std::uint32_t Worker::run_group(std::uint32_t first, std::uint32_t count) {
  if (first == 0 && !speculation_.empty()) {
    if (const std::uint32_t answered = answer_early(count); answered != 0) return answered;
  }
  // While ranges are missing, the caller looks at each command first.
  const std::uint32_t last = std::min(first + (fetch_ == nullptr ? kGroupMax : 1), count);
  prefetch(first, last);
  if (restore_ != nullptr) restore_->begin_group();
  std::uint32_t planned = 0;
  std::uint32_t next = first;
  while (next < last && commands_[next].header->service != kSystemService &&
         (restore_ == nullptr || ready(commands_[next])) && plan(next, planned)) {
    ++next;
  }
  run_plans(planned);
  return next;
}

void Worker::prefetch(std::uint32_t first, std::uint32_t last) const {
  for (std::uint32_t i = first; i < last; ++i) {
    sessions_.prefetch_place(commands_[i].header->session);
  }
  for (std::uint32_t i = first; i < last; ++i) {
    sessions_.prefetch_session(commands_[i].header->session);
  }
  for (std::uint32_t i = first; i < last; ++i) {
    sessions_.prefetch_entry(commands_[i].header->session, commands_[i].header->sequence);
  }
}

/// False when the command depends on one planned before it.
bool Worker::plan(std::uint32_t index, std::uint32_t& planned) {
  const CommandHeader& header = *commands_[index].header;
  if ((header.flags & ~kReadOnly) != 0 || service(header.service) == nullptr) {
    counters_[WorkerCounter::kMalformedCommands].add();
    reply(index, CommandStatus::kMalformed, {});
    return true;
  }
  if ((header.flags & kReadOnly) != 0) {
    plan_read(index, planned);
    return true;
  }
  const auto admitted = sessions_.admit(header, activity(current_));
  if (admitted.admission == Admission::kInProgress) return false;
  const bool late = restore_ != nullptr && restore_->late();
  if (admitted.admission == Admission::kExecute && late && restore_->acknowledges()) {
    sessions_.record(admitted.place, header.session, CommandStatus::kOk, {});
    reply(index, CommandStatus::kOk, {});
    put_off(index, PutOff::Kind::kBlind);
  } else if (admitted.admission == Admission::kExecute && late) {
    sessions_.put_off(admitted.place);
    put_off(index, PutOff::Kind::kWrite);
  } else if (admitted.admission == Admission::kExecute) {
    note_change({header.service, commands_[index].body});
    note_write(commands_[index]);
    plans_[planned++] = {static_cast<std::uint16_t>(index), admitted.place};
  } else if (admitted.admission == Admission::kRepeat) {
    counters_[WorkerCounter::kRepeated].add();
    reply(index, admitted);
  } else if (admitted.admission == Admission::kPutOff && late) {
    put_off(index, PutOff::Kind::kRepeat);
  } else {
    refuse(index, admitted.admission);
  }
  return true;
}

/// Only the replying replica executes a read, and no replica keeps anything of it (T10).
void Worker::plan_read(std::uint32_t index, std::uint32_t& planned) {
  if (!current_.replying) {
    counters_[WorkerCounter::kReadsSkipped].add();
    return;
  }
  if (!sessions_.in_order(*commands_[index].header)) return refuse(index, Admission::kTooEarly);
  if (!reads_only(commands_[index])) {
    counters_[WorkerCounter::kMalformedCommands].add();
    reply(index, CommandStatus::kMalformed, {});
    return;
  }
  if (DEFECT(kReadsInSessionTable)) {
    sessions_.keep_alive(commands_[index].header->session, current_.instance);
  }
  if (restore_ != nullptr && restore_->late()) return put_off(index, PutOff::Kind::kRead);
  plans_[planned++] = {static_cast<std::uint16_t>(index)};
}

bool Worker::reads_only(const Command& command) {
  return reads_only(command.header->service, command.body);
}

bool Worker::reads_only(std::uint8_t service_id, std::span<const std::byte> body) {
  footprint_.clear();
  service(service_id)->footprint(body, footprint_);
  for (const Access& access : footprint_.accesses()) {
    if (access.write) return false;
  }
  return true;
}

/// One that comes too early gets no answer: its client sends it again, as all that was lost.
void Worker::refuse(std::uint32_t index, Admission admission) {
  switch (admission) {
    case Admission::kPutOff:  // its answer is with peers; or it waits under another body
      answer_lacks_ = true;
      [[fallthrough]];
    case Admission::kTooEarly:
      return counters_[WorkerCounter::kTooEarly].add();
    case Admission::kStale:
      counters_[WorkerCounter::kRefusedStale].add();
      return reply(index, CommandStatus::kStaleSequence, {});
    case Admission::kBeyondWindow:
      counters_[WorkerCounter::kRefusedBeyondWindow].add();
      return reply(index, CommandStatus::kMalformed, {});
    default:
      counters_[WorkerCounter::kRefusedNoSession].add();
      return reply(index, CommandStatus::kNoSuchSession, {});
  }
}

/// Each stretch of plans for one service becomes one call of it.
void Worker::run_plans(std::uint32_t planned) {
  std::uint32_t first = 0;
  while (first < planned) {
    const std::uint8_t id = commands_[plans_[first].command].header->service;
    std::uint32_t end = first;
    for (; end < planned && commands_[plans_[end].command].header->service == id; ++end) {
      run_[end - first] = commands_[plans_[end].command];
    }
    run_service(id, first, end - first);
    first = end;
  }
}

void Worker::run_service(std::uint8_t id, std::uint32_t first_plan, std::uint32_t count) {
  replies_.clear();
  service(id)->execute({run_.data(), count}, replies_);
  CHECK(replies_.count() == count);
  counters_[WorkerCounter::kRuns].add();
  counters_[WorkerCounter::kExecuted].add(count);
  answer(first_plan, count);
}

/// Keeps and sends what lies in replies_. What was executed is in run_.
void Worker::answer(std::uint32_t first_plan, std::uint32_t count) {
  const Answers answers = keep_answers(sessions_, 0, {run_.data(), count},
                                       {&plans_[first_plan], count}, replies_, current_.replying);
  reply(scratch_, 0, answers);
  const std::byte* const before = scratch_.data();
  reply_memory_.renew(scratch_, answers.bytes);
  if (scratch_.data() == before) return;
  replies_ = Replies({scratch_.mutable_data(), scratch_.size()}, reply_entries_,
                     options_.reply_bytes_max, sizeof(ReplyEntry));
}

void Worker::reply(const dataplane::Slice& memory, std::uint32_t at, const Answers& answers) {
  if (!current_.replying) return;
  const bool stays = answers.stays && reply_memory_.may_stay();
  if (!writer_.add(memory.part(at, answers.bytes), stays, answers.hash)) {
    counters_[WorkerCounter::kReplyDropNoBuffer].add();
  }
}

void Worker::reply(std::uint32_t command, CommandStatus status, std::span<const std::byte> bytes,
                   std::uint8_t partitions) {
  if (!current_.replying) return;
  if (!writer_.add(command, status, bytes, partitions)) {
    counters_[WorkerCounter::kReplyDropNoBuffer].add();
  }
}

}  // namespace annulus::statemachine
