#include "statemachine/execution/speculation/escape_handler.h"

#include <algorithm>
#include <utility>

namespace annulus::statemachine {

bool EscapeHandler::poll() {
  GuessBoard& board = context_.guesses;
  const CommandPlace place = board.escape();
  if (place == kNowhere || !board.have_all_stopped(place) || !executor_.is_ready()) return false;
  Descriptor& descriptor = context_.ring.at(place.position());
  CHECK(descriptor.state.load(std::memory_order_relaxed) == Descriptor::State::kDecided);
  CHECK(!context_.bypass.is_busy());
  // The command may touch a receiving class, which must have the outputs of all earlier batches.
  if (context_.ring.retired() < descriptor.outputs_end) return false;
  const auto command = std::ranges::find(descriptor.shared, place.index(), &SharedCommand::index);
  CHECK(command != descriptor.shared.end());
  CHECK(command->guess == Guess::kTry || command->guess == Guess::kEscape);

  bool keeps_guessing = true;
  if (std::exchange(command->guess, Guess::kExecuted) == Guess::kTry) {
    executor_.counters()[WorkerCounter::kEscaped].add();
    keeps_guessing = context_.guess_history.forgive_escape(command->guess_kind);
  }
  context_.wait_causes.note({command->service, command->command.body}, 1);
  // The state is exactly that before the command, so the services can check their own limits.
  executor_.select(descriptor, ServiceCaller::Mode::kExclusive);
  executor_.add({.shared = &*command});
  // Its guess does not cover the memory that its outputs will take.
  if (descriptor.growth.has_outputs) descriptor.growth.bytes += descriptor.outputs[0].weight;

  // The command may have taken the memory that was set aside for those behind it.
  sequencer_.cancel_speculation();
  publisher_.charge_again(place.position(), keeps_guessing);
  board.resume_workers();
  return true;
}

}  // namespace annulus::statemachine
