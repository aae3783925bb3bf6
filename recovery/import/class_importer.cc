#include "recovery/import/class_importer.h"

#include <algorithm>
#include <array>
#include <utility>

namespace annulus::recovery {

ClassImporter::ClassImporter(const statemachine::StateParts& state, Positions positions,
                             consensus::Instance through, OldSessions last_sessions)
    : state_(state),
      positions_(std::move(positions)),
      through_(through),
      last_sessions_(std::move(last_sessions)),
      reply_(statemachine::kReplyBytesMax) {}

std::uint32_t ClassImporter::execute(consensus::Instance instance,
                                     const statemachine::AtomicCommand& command,
                                     statemachine::Router& router) {
  const auto parts = router.parts_of(command);
  if (!parts) return 0;
  std::uint32_t writes = 0;
  for (const statemachine::AtomicCommand& part : *parts) {
    if (router.only_reads(part)) continue;
    execute_part(instance, part, command.service == statemachine::kSystemService);
    ++writes;
  }
  return writes;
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
