#include "recovery/store/checkpointer.h"

#include <algorithm>
#include <utility>

namespace annulus::recovery {
namespace {

constexpr Nanos kTellAgain = kSecond;
constexpr Nanos kWriteAgain = 5 * kSecond;  // after a failure of the disk
/// A copy may take that part of the time in which the log filled so far that one was wanted.
constexpr Nanos kShare = 4;
constexpr Nanos kWithinMin = 250 * kMillisecond;
/// Percent of a log: what may fill while a copy is written, and from where on all of it is due.
constexpr std::uint32_t kFillPerCopy = 20;
constexpr std::uint32_t kFullOverdue = 66;
/// The worker stands still for copies in at most one part in so many of the time, unless commands
/// would then stand still for a full log.
constexpr std::int64_t kStillShare = 5;
/// Copies follow each other that closely while logs fill: whoever makes them would have to ask the
/// host for the memory each time, which takes longer than copying.
constexpr Nanos kKeepMemory = 10 * kSecond;

using Phase = consensus::PartExchange::Phase;

}  // namespace

Checkpointer::Checkpointer(const consensus::Configuration& configuration,
                           consensus::PartExchange& exchange, CheckpointStore& store)
    : configuration_(configuration), exchange_(exchange), store_(store) {
  counters_[CheckpointerCounter::kHeldInstance].set(raw(store_.held()));
}

void Checkpointer::on_hold(const consensus::Hold& wanted, Nanos now) {
  if (raw(store_.held()) + 1 >= wanted.below) {
    tell_at_ = std::min(tell_at_, now);  // whoever asks has not heard of it
    return;
  }
  const auto full = static_cast<std::uint32_t>(wanted.full.get());
  if (writing_) return keep_step(full);
  full_ = full_begun_ = full;
  const bool rests = now < rest_until_ && full < kFullOverdue;
  if (now >= again_at_ && !rests && !std::exchange(wanted_, true)) asked_at_ = now;
}

void Checkpointer::on_fetching() { set_debt(Debt::kOwed); }

void Checkpointer::set_debt(Debt debt) {
  debt_ = debt;
  counters_[CheckpointerCounter::kOwed].set(owed());
}

void Checkpointer::keep_step(std::uint32_t full) {
  full_ = std::max(full_, full);
  const std::uint32_t due = (full_ - full_begun_) * 100 / kFillPerCopy;
  store_.urge(full_ >= kFullOverdue ? std::max(due, 100u) : due);
}

void Checkpointer::tick(consensus::Instance position, Nanos now, consensus::Effects& effects) {
  if (now >= tell_at_) tell(now, effects);
  deadline_ = tell_at_;
  if (writing_) return write(now);
  give_back(now);
  const bool is_due = owed() || store_.needs_repair();
  if (is_due && now >= again_at_ && !std::exchange(wanted_, true)) asked_at_ = now;
  // In the place of one that is damaged, a copy as of the same instance will do.
  const bool same = owed() && position == store_.held() && position != consensus::Instance{};
  wanted_ = wanted_ && (position > store_.held() || same);
  wants_copy_ = wanted_ && !gives_back_;
  if (wanted_) deadline_ = std::min(deadline_, now + kMillisecond);
}

void Checkpointer::begun(Nanos now) {
  CHECK(wants_copy_ && exchange_.phase() == Phase::kIdle);
  counters_[CheckpointerCounter::kBegun].add();
  wanted_ = wants_copy_ = has_copy_ = false;
  writing_ = true;
  full_begun_ = full_;
  if (owed()) {
    set_debt(Debt::kBeingPaid);
    store_.distrust();
  }
  within_ = std::max((asked_at_ - done_at_) / kShare, kWithinMin);
  exchange_.stood_still() = 0;
  exchange_.pass(Phase::kWanted);
  deadline_ = now;
}

void Checkpointer::write(Nanos now) {
  deadline_ = now;
  const Phase phase = exchange_.phase();
  if (phase == Phase::kWanted) return;
  if (phase == Phase::kGivenUp) return end(CheckpointProgress::kFailed, now);
  if (!std::exchange(has_copy_, true)) {
    counters_[CheckpointerCounter::kParts].add();
    const consensus::StateImage& image = exchange_.image();
    store_.begin({exchange_.memory().data(), image.bytes}, image.instance, within_);
    keep_step(full_);
  }
  const CheckpointProgress progress = store_.poll(now);
  if (progress != CheckpointProgress::kWriting) end(progress, now);
}

void Checkpointer::end(CheckpointProgress how, Nanos now) {
  const bool given_up = exchange_.phase() == Phase::kGivenUp;
  const Nanos stood_still = exchange_.stood_still();
  exchange_.pass(Phase::kIdle);
  writing_ = false;
  done_at_ = now;
  if (how == CheckpointProgress::kDone) {
    counters_[CheckpointerCounter::kDone].add();
    counters_[CheckpointerCounter::kHeldInstance].set(raw(store_.held()));
    if (debt_ == Debt::kBeingPaid) set_debt(Debt::kNone);
    rest_until_ = now + kStillShare * stood_still;
    tell_at_ = now;
  } else {
    counters_[given_up ? CheckpointerCounter::kGivenUp : CheckpointerCounter::kFailed].add();
    again_at_ = now + kWriteAgain;
  }
}

void Checkpointer::give_back(Nanos now) {
  if (!gives_back_ && exchange_.warm() != 0) {
    deadline_ = std::min(deadline_, done_at_ + kKeepMemory);
    gives_back_ = now >= done_at_ + kKeepMemory;
  }
  if (!gives_back_) return;
  deadline_ = now;
  gives_back_ = !exchange_.give_back();
}

void Checkpointer::tell(Nanos now, consensus::Effects& effects) {
  for (const consensus::Member& acceptor : configuration_.acceptors) {
    if (effects.room() < 2 || !store_.in_place()) break;  // The report is repeated.
    effects.send_now(acceptor.endpoint, consensus::MessageType::kHeld,
                     consensus::Held{raw(store_.held()) + 1});
  }
  tell_at_ = now + kTellAgain;
}

}  // namespace annulus::recovery

namespace annulus::dataplane {

template <>
const std::array<const char*, static_cast<std::size_t>(recovery::CheckpointerCounter::kCount)>
    CounterNames<recovery::CheckpointerCounter>::names = {
        "begun", "done", "failed", "given_up", "parts", "held_instance", "owed"};

}  // namespace annulus::dataplane
