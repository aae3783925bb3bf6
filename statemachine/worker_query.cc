// Answers outside the order. To clients that did not get a reply: the frames sent before, what the
// session table keeps, and reads anew. And to reads that need no place in it, for all that they
// must see is executed. Nothing that changes state is executed here.
#include <algorithm>

#include "statemachine/on_demand_restore.h"
#include "statemachine/worker.h"

namespace annulus::statemachine {

using Admission = SessionTable::Admission;

void Worker::answer_query(const consensus::Delivery& delivery, std::uint32_t count) {
  const consensus::ValueId& id = delivery.value.id;
  const consensus::Endpoint to{current_.header->reply_address, current_.header->reply_port};
  const RecentValues::Entry* known = recent_.find(id);
  if (known != nullptr && writer_.resend(known->replies, id, to)) {
    counters_[WorkerCounter::kQueriesResent].add();
    return;
  }
  current_.replying = true;
  current_.instance = executed();
  begin_answer({id, to, current_.instance});
  std::uint32_t answered = 0;
  for (std::uint32_t i = 0; i < count; ++i) answered += answer_again(i, known != nullptr);
  writer_.end();
  counters_[answered != 0 ? WorkerCounter::kQueriesAnswered : WorkerCounter::kQueriesUnanswered]
      .add();
}

/// `executed`: the value is known to have been executed here. Silence means: not known.
bool Worker::answer_again(std::uint32_t index, bool executed) {
  const Command& command = commands_[index];
  const CommandHeader& header = *command.header;
  const bool system = header.service == kSystemService;
  const auto kind =
      static_cast<SystemCommand>(!system || command.body.empty() ? std::byte{0} : command.body[0]);
  if (kind == SystemCommand::kOpenSession) {
    const std::uint64_t id =
        sessions_.opened_by({consensus::NodeId{current_.header->proposer.get()},
                             current_.header->epoch, header.sequence});
    if (id == 0 || limits_.awaited()) return false;
    opened_id_ = id;
    reply(index, CommandStatus::kOk, std::as_bytes(std::span{&opened_id_, 1}));
    return true;
  }
  if (system && kind != SystemCommand::kAtomic && kind != SystemCommand::kLong) return false;
  if ((header.flags & kReadOnly) != 0) {
    // What several partitions answer must be as of one place in the order, and here it would not.
    const bool of_all = current_.header->mask == raw(consensus::kAllPartitions);
    if (division_ != nullptr && of_all) return false;
    // The value is in its place in the order, so a read here and now is not too early. Later is
    // allowed: its client has no answer yet.
    if (!DEFECT(kReadAnsweredUnordered) && (!executed || !sessions_.in_order(header))) return false;
    if (lacks_ranges(command) || (restore_ != nullptr && !here(command))) return false;
    answer_read(index);
    return true;
  }
  const auto admitted = sessions_.look_up(header.session, header.sequence);
  if (DEFECT(kRepliesBySubstitute) && !system && service(header.service) != nullptr) {
    answer_read(index);
    return true;
  }
  if (admitted.admission != Admission::kRepeat) return false;
  reply(index, admitted);
  return true;
}

/// Whoever sends something else among them is told so, and nothing of it is executed.
void Worker::answer_reads(const consensus::Delivery& delivery, std::uint32_t count) {
  current_.replying = true;
  // What was passed over since then changes nothing here.
  current_.instance = std::max(executed(), delivery.instance);
  begin_answer({delivery.value.id,
                {current_.header->reply_address, current_.header->reply_port},
                current_.instance,
                delivery.instance != consensus::Instance{}});
  const bool pure = std::all_of(commands_.begin(), commands_.begin() + count, [](const auto& each) {
    return (each.header->flags & kReadOnly) != 0;
  });
  for (std::uint32_t next = 0; next < count;) {
    if (!pure) {
      counters_[WorkerCounter::kMalformedCommands].add();
      reply(next++, CommandStatus::kMalformed, {});
    } else if (lacks_ranges(commands_[next]) ||
               (restore_ != nullptr && (!caught_up() || !ready(commands_[next])))) {
      ++next;  // its client asks again
    } else if (commands_[next].header->service == kSystemService) {
      answer_read(next++);
    } else {
      next = run_group(next, count);
    }
  }
  writer_.end();
  counters_[WorkerCounter::kReads].add(count);
}

void Worker::answer_read(std::uint32_t index) {
  const Command& command = commands_[index];
  if (command.header->service == kSystemService) {
    run_atomic(index);  // flagged as a read: changes nothing
  } else if (service(command.header->service) == nullptr ||
             (!reads_only(command) && !DEFECT(kRepliesBySubstitute))) {
    reply(index, CommandStatus::kMalformed, {});
  } else {
    run_[0] = command;
    plans_[0] = {static_cast<std::uint16_t>(index)};
    run_service(command.header->service, 0, 1);
  }
}

}  // namespace annulus::statemachine
