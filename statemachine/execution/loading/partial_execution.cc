#include "statemachine/execution/loading/partial_execution.h"

#include <optional>

namespace annulus::statemachine {

void PartialExecution::describe_classes(std::uint8_t service,
                                        const std::function<bool(std::uint32_t)>& is_ready) {
  using enum PartialState::Presence;
  const StorageLink& link = context_.storage;
  state_.classes.resize(context_.services[service]->key_classes());
  for (std::uint32_t key_class = 0; key_class < state_.classes.size(); ++key_class) {
    const std::uint32_t unit = link.units.unit_of(class_id(service, key_class));
    const std::optional<ClassSummary>& summary = link.root.units[unit].summary;
    const bool is_plain = summary && summary->is_plain;
    state_.classes[key_class] = is_ready(unit) ? kReady : is_plain ? kMissingPlain : kMissing;
  }
}

bool PartialExecution::execute(const SharedCommand& command,
                               const std::function<bool(std::uint32_t)>& is_ready,
                               std::uint64_t room) {
  describe_classes(command.partial_service, is_ready);
  state_.room = room;
  state_.has_stopped = false;
  state_.awaited.clear();
  ServiceCaller& caller = executor_.caller();
  OutputBuffer* const outputs = caller.outputs().buffer();
  const OutputBuffer::Mark before = outputs != nullptr ? outputs->mark() : OutputBuffer::Mark{};
  LoadSupport& support = *context_.storage.units.storage(command.partial_service)->load_support();
  support.limit_to(0, &state_);
  const std::optional<Outcome> outcome =
      caller.attempt(command.service, command.command, is_read(*command.header),
                     {.inverses = inverses_, .changes = &changes_});
  support.limit_to(0, nullptr);
  const bool is_done = outcome && !state_.has_stopped;
  if (is_done) {
    for (std::size_t i = 0; i < changes_.count(); ++i) caller.tails().add_held(changes_, i);
    executor_.answer(command, *outcome);
    inverses_.release();
    executor_.counters()[WorkerCounter::kRunOnPartialState].add();
  } else {
    inverses_.apply();
    if (outputs != nullptr) outputs->rewind(before);
  }
  changes_.drop(0);
  return is_done;
}

}  // namespace annulus::statemachine
