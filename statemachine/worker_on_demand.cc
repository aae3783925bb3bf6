// The worker's part in reading a state back from disk while it executes: what waits for a key class
// that is missing, and how that is answered once it is here.
#include <algorithm>
#include <array>
#include <cstdio>
#include <utility>

#include "statemachine/on_demand_restore.h"
#include "statemachine/worker.h"

namespace annulus::statemachine {

using consensus::StateExchange;

namespace {
/// As long as there is something else to do, one turn in so many is for restoring.
constexpr std::uint32_t kTurnsBetween = 4;
}  // namespace

Worker::~Worker() = default;

void Worker::restore(std::unique_ptr<StoredSegments> rest, const RecoveryMode& mode) {
  CHECK(rings_.state != nullptr && (rest == nullptr || saved_answers_ != nullptr));
  restore_ = std::make_unique<OnDemandRestore>(std::move(rest), std::move(saved_answers_),
                                               services_, options_.put_off_bytes, mode);
  rings_.state->stand(StateExchange::Standing::kOnDisk);
}

bool Worker::caught_up() const { return !restore_->again(executed() + 1); }

bool Worker::here(const Command& command) {
  return caught_up() && ready(command) && !restore_->late();
}

bool Worker::whole() {
  if (restore_ != nullptr) restore_->want_all();
  return restore_ == nullptr;
}

/// Whether a command can be executed or put off. If not, everybody behind it waits, too.
bool Worker::ready(const Command& command) {
  const CommandHeader& header = *command.header;
  restore_->forget_late();
  if (restore_->moves_on(command)) return false;
  if ((header.flags & kReadOnly) != 0 && !current_.replying) return true;
  if (header.service != kSystemService) return restore_->takes(command);
  if (limits_.is_barrier(command)) return whole();
  const std::optional<Parts> parts = parts_of(command);
  std::uint64_t growth = 0;
  return !parts ||
         std::all_of(parts_.begin(), parts_.begin() + parts->count,
                     [&](const AtomicCommand& part) { return restore_->takes(part, growth); });
}

void Worker::put_off(std::uint32_t index, PutOff::Kind kind) {
  put_off(index, kind, {commands_[index].header->service, commands_[index].body});
  answer_lacks_ |= kind != PutOff::Kind::kBlind;
}

void Worker::put_off(std::uint32_t index, PutOff::Kind kind, const AtomicCommand& command) {
  const bool replying = current_.replying && kind != PutOff::Kind::kBlind;
  restore_->put_off(command.service, {.kind = kind,
                                      .replying = replying,
                                      .index = static_cast<std::uint16_t>(index),
                                      .recipient = recipient_,
                                      .command = {commands_[index].header, command.body}});
  counters_[WorkerCounter::kPutOff].add();
}

/// The clock of a service moves on, for key classes that are here and such as are not.
void Worker::move_on(std::uint32_t index) {
  const CommandHeader& header = *commands_[index].header;
  const auto admitted = sessions_.admit(header, activity(current_));
  if (admitted.admission == SessionTable::Admission::kRepeat) {
    return reply(index, admitted);
  }
  if (admitted.admission != SessionTable::Admission::kExecute) {
    return refuse(index, admitted.admission);
  }
  replies_.clear();
  restore_->move_on(commands_[index], current_.instance, replies_);
  const Replies::Entry& entry = replies_.entries()[0];
  sessions_.record(admitted.place, header.session, entry.status, replies_.bytes(entry));
  reply(index, entry.status, replies_.bytes(entry));
}

/// A command that was executed before the state was read back: it is executed again on what has not
/// seen it, and answered as it was. False: it waits for something, and everybody behind it.
bool Worker::again(std::uint32_t index) {
  using Effect = OnDemandRestore::Effect;
  const Command& command = commands_[index];
  const CommandHeader& header = *command.header;
  if (restore_->old_left() != 0) {
    restore_->want_all();
    return false;
  }
  if ((header.flags & kReadOnly) != 0) {
    // Nothing is as it was then. If its client still waits, it asks again.
    answer_lacks_ = true;
    counters_[WorkerCounter::kReadsSkipped].add();
    return true;
  }
  const auto kind =
      static_cast<SystemCommand>(command.body.empty() ? std::byte{0} : command.body[0]);
  const bool system = header.service == kSystemService;
  if (system && kind != SystemCommand::kAtomic && kind != SystemCommand::kLong) {
    run_system(index);
    return true;
  }
  if (header.flags != 0 || (!system && service(header.service) == nullptr)) {
    counters_[WorkerCounter::kMalformedCommands].add();
    reply(index, CommandStatus::kMalformed, {});
    return true;
  }
  const std::optional<Parts> parts =
      sessions_.admits(header) ? parts_of(command) : std::optional<Parts>();
  const std::span wanted = std::span(parts_).first(parts ? parts->count : 0);
  KeyClasses classes;
  const auto effect_of = [&](const AtomicCommand& part) {
    if (reads_only(part.service, part.body)) return Effect::kNone;
    return restore_->effect_of(part, current_.instance, classes);
  };
  Effect effect{};
  for (const AtomicCommand& part : wanted) {
    effect = effect_of(part);
    if (effect == Effect::kLater && wanted.size() > 1) restore_->want(part.service);
    if (effect == Effect::kWaits || (effect == Effect::kLater && wanted.size() > 1)) return false;
  }
  const auto admitted = sessions_.admit(header, activity(current_));
  if (admitted.admission == SessionTable::Admission::kExecute) {
    for (const AtomicCommand& part : wanted) {
      if (wanted.size() > 1) effect = effect_of(part);
      if (effect == Effect::kNow) execute_again(part, classes);
      if (effect == Effect::kLater) put_off(index, PutOff::Kind::kAgain, part);
    }
    const auto known = sessions_.record_as(header, admitted.place, restore_->answers().sessions);
    reply(index, known);
  } else if (admitted.admission == SessionTable::Admission::kRepeat) {
    reply(index, admitted);
  } else {
    refuse(index, admitted.admission);
  }
  if (system && kind == SystemCommand::kLong) drop_long(header);
  return true;
}

void Worker::execute_again(const AtomicCommand& part, const KeyClasses& classes) {
  run_[0] = {nullptr, part.body};
  replies_.clear();
  OnDemandState* const state = restore_->uneven_state(part.service);
  state == nullptr ? service(part.service)->execute({run_.data(), 1}, replies_)
                   : state->execute_again({run_.data(), 1}, classes, replies_);
  counters_[WorkerCounter::kAgain].add();
}

void Worker::go_on_restoring() {
  if (restore_->old_left() != 0 && restore_->status()) go_on_with_old();
  const bool others =
      rings_.deliveries.front() != nullptr && !restore_->blocks() && !restore_->crowded();
  if (others && ++turns_ % kTurnsBetween != 0) return;
  if (!writer_.flush()) return;
  // Answers to what has waited come between those to the value in progress.
  if (progress_.open && progress_.begun) {
    writer_.end();
    answer_lacks_ = true;
  }
  const Recipient recipient = recipient_;
  // Instances before the value in progress may have concerned others only.
  const bool within = progress_.open && progress_.begun;
  switch (restore_->step(within ? current_.instance - 1 : executed())) {
    case OnDemandRestore::Step::kWorking:
    case OnDemandRestore::Step::kResting:
      break;
    case OnDemandRestore::Step::kExecute:
      execute_put_off();
      break;
    case OnDemandRestore::Step::kWhole:
      end_restoring();
      break;
    case OnDemandRestore::Step::kFailed:
      if (rings_.state->standing() == StateExchange::Standing::kDamaged) break;
      if (rings_.state->relearning().lost.load(std::memory_order_relaxed)) {
        std::fputs(
            "warning: the logs were trimmed beyond this replica's checkpoint; it fetches the state "
            "of another replica\n",
            stderr);
      } else {
        std::fprintf(stderr,
                     "error: %s. It fetches the state of another replica; if none has a whole one, "
                     "start it with recovery = \"classic\", which looks for an older checkpoint\n",
                     restore_->status().error().message.c_str());
      }
      rings_.state->stand(StateExchange::Standing::kDamaged);
      progress_ = {};
      current_ = {};
      break;
  }
  if (progress_.open && progress_.begun) begin_answer(recipient);
}

/// One call of the service. What was repeated is answered as the one before it.
void Worker::execute_put_off() {
  std::array<const PutOff*, kGroupMax> all;
  const std::uint32_t most = std::min(options_.put_off_per_turn, kGroupMax);
  std::span items = std::span(all).first(restore_->waiting(std::span(all).first(most)));
  // Those that are executed alike, and as of one moment.
  const PutOff& first = *items[0];
  const bool again = first.kind == PutOff::Kind::kAgain;
  const auto other = std::ranges::find_if(items, [&](const PutOff* item) {
    return (item->kind == PutOff::Kind::kAgain) != again || item->moment != first.moment;
  });
  items = items.first(static_cast<std::size_t>(other - items.begin()));
  OnDemandState& state = *restore_->state(restore_->waiting_service());
  const Moment present = state.moment();
  state.go_to(first.moment);
  again ? execute_put_off_again(items) : execute_put_off(items);
  state.go_to(present);
  restore_->pop(static_cast<std::uint32_t>(items.size()));
}

void Worker::execute_put_off(std::span<const PutOff*> items) {
  std::uint32_t count = 0;
  for (const PutOff* item : items) {
    if (item->kind != PutOff::Kind::kRepeat) run_[count++] = item->command;
  }
  replies_.clear();
  if (count != 0) service(restore_->waiting_service())->execute({run_.data(), count}, replies_);
  CHECK(replies_.count() == count);
  counters_[WorkerCounter::kRuns].add(count != 0 ? 1 : 0);
  counters_[WorkerCounter::kExecuted].add(count);
  std::uint32_t executed = 0;
  for (const PutOff* item : items) {
    if (item->kind == PutOff::Kind::kRepeat) {
      answer_repeated(*item, executed);
      continue;
    }
    const Replies::Entry& entry = replies_.entries()[executed++];
    CHECK(item->kind != PutOff::Kind::kBlind || entry.status == CommandStatus::kOk);
    const CommandHeader& header = *item->command.header;
    const AnswerPlace place =
        item->kind == PutOff::Kind::kWrite ? sessions_.place_of(header) : AnswerPlace{};
    if (place.entry != nullptr) {
      sessions_.record(place, header.session, entry.status, replies_.bytes(entry));
    }
    answer_late(*item, entry.status, replies_.bytes(entry));
  }
}

void Worker::execute_put_off_again(std::span<const PutOff*> items) {
  for (std::size_t i = 0; i < items.size(); ++i) run_[i] = items[i]->command;
  replies_.clear();
  restore_->state(restore_->waiting_service())
      ->execute_again({run_.data(), items.size()}, restore_->waiting_class(), replies_);
  counters_[WorkerCounter::kAgain].add(items.size());
}

/// By what the first one was answered just now, if it is among the `executed` ones: it may have
/// been too long to be kept.
void Worker::answer_repeated(const PutOff& item, std::uint32_t executed) {
  const CommandHeader& header = *item.command.header;
  for (std::uint32_t i = executed; i-- > 0;) {
    const CommandHeader& first = *run_[i].header;
    if (first.session != header.session || first.sequence != header.sequence ||
        first.flags != header.flags) {
      continue;
    }
    const Replies::Entry& entry = replies_.entries()[i];
    return answer_late(item, entry.status, replies_.bytes(entry));
  }
  const auto known = sessions_.look_up(header.session, header.sequence);
  if (known.admission == SessionTable::Admission::kRepeat) {
    answer_late(item, known.status, known.reply);
  }
}

void Worker::answer_late(const PutOff& item, CommandStatus status,
                         std::span<const std::byte> reply) {
  if (!item.replying) return;
  begin_answer(item.recipient);
  if (!writer_.add(item.index, status, reply)) {
    counters_[WorkerCounter::kReplyDropNoBuffer].add();
  }
  writer_.end();
}

void Worker::end_restoring() {
  if (restore_ == nullptr) return;
  end_old();
  restore_.reset();
  rings_.state->stand(StateExchange::Standing::kWhole);
}

}  // namespace annulus::statemachine
