#include "recovery/import/class_importer.h"

#include <algorithm>
#include <array>
#include <utility>

#include "statemachine/execution/sequencer/batch_reading.h"

namespace annulus::recovery {

ClassImporter::ClassImporter(const statemachine::StateParts& state, Positions positions,
                             consensus::Instance through, OldSessions last_sessions)
    : state_(state),
      positions_(std::move(positions)),
      through_(through),
      last_sessions_(std::move(last_sessions)),
      reply_(statemachine::kReplyBytesMax) {}

/// These values are of feature level 1, so they have no grants, tag rules or stream masks.
bool ClassImporter::replay(const consensus::Delivery& delivery, Job job) {
  if (delivery.value.membership()) return true;
  consensus::Delivery value = delivery;
  if (statemachine::BatchUnpacker::packed(value.bytes.bytes())) {
    value.bytes = unpacker_.unpack(delivery.bytes.bytes());
  }
  const statemachine::BatchHeader* const batch = statemachine::checked_header(value);
  std::uint32_t count = 0;
  if (batch == nullptr || !parse_batch(value.bytes.bytes(), commands_, count)) return true;
  const auto commands = std::span(commands_).first(count);
  const auto can_pass = [&](const statemachine::Command& command) {
    return !job.system.is_barrier(command) || job.system.can_pass(command);
  };
  if (!std::ranges::all_of(commands, can_pass)) return false;
  for (const statemachine::Command& command : commands) {
    replay_command(command, *batch, delivery.instance, job);
  }
  state_.engine.sessions.end_batch();
  return true;
}

void ClassImporter::replay_command(const statemachine::Command& command,
                                   const statemachine::BatchHeader& batch,
                                   consensus::Instance instance, Job& job) {
  using statemachine::SystemCommand;
  statemachine::SessionDirectory& sessions = state_.engine.sessions;
  const statemachine::CommandHeader& header = *command.header;
  if (header.flags != 0) return;  // It is a read, or malformed.
  const auto admit = [&] {
    return sessions.admit(header, job.activity) == statemachine::Admission::kExecute;
  };
  if (is_long_command(command)) {
    const auto gathered =
        admit() ? gather_long_command(command, job.router, sessions) : std::nullopt;
    if (gathered) execute(instance, {gathered->service, gathered->body}, job);
    drop_used_pieces(command, sessions);
  } else if (header.service != statemachine::kSystemService) {
    if (job.router.knows(header.service) && admit()) {
      execute(instance, {header.service, command.body}, job);
    }
  } else if (statemachine::system_kind(command.body) == SystemCommand::kAtomic) {
    if (admit()) execute(instance, {header.service, command.body}, job);
  } else if (!job.system.needs_admission(command) || admit()) {
    job.system.execute(command, batch, instance, job.activity);
  }
}

void ClassImporter::execute(consensus::Instance instance,
                            const statemachine::AtomicCommand& command, Job& job) {
  const auto parts = job.router.parts_of(command);
  if (!parts) return;
  for (const statemachine::AtomicCommand& part : *parts) {
    if (job.router.only_reads(part)) continue;
    execute_part(instance, part, command.service == statemachine::kSystemService);
    job.counters[statemachine::WorkerCounter::kAgain].add();
  }
}

/// The releases that saved by class abandoned a checkpoint if a command needed both a class that
/// was saved and one that was not. So each command here can be executed for a part of the classes.
void ClassImporter::execute_part(consensus::Instance instance,
                                 const statemachine::AtomicCommand& command, bool in_group) {
  std::array<statemachine::Replies::Entry, 1> entry{};
  statemachine::Replies replies(reply_, entry, statemachine::kReplyBytesMax);
  const statemachine::Command write{nullptr, command.body};
  statemachine::Service& service = *state_.services[command.service];
  const auto found = positions_.find(command.service);
  if (found == positions_.end() || service.owned() == nullptr) {
    return service.execute({&write, 1}, replies);
  }
  statemachine::OnDemandState& by_class = *service.owned()->on_demand();
  const std::vector<consensus::Instance>& positions = found->second;
  // The classes below this number do not contain the command.
  const auto behind =
      static_cast<std::uint32_t>(std::ranges::lower_bound(positions, instance) - positions.begin());
  if (!in_group && by_class.moves_on(write)) {
    // The clock was saved before all classes, so it advances even if none of them is behind.
    by_class.execute_again({&write, 1}, {.first = 1, .last = 0}, replies);
    for (std::uint32_t i = 0; i < behind; ++i) by_class.tidy({i, i}, true);
    return;
  }
  classes_.clear();
  const bool is_contained = by_class.classes_of(write, classes_) && !classes_.empty() &&
                            std::ranges::min(classes_) >= behind;
  if (behind != 0 && !is_contained) by_class.execute_again({&write, 1}, {0, behind - 1}, replies);
}

void ClassImporter::finish() {
  last_sessions_.restore_answers(state_.engine.answers);
  for (const auto& [service, positions] : positions_) CHECK(state_.adopt(service).ok());
}

}  // namespace annulus::recovery
