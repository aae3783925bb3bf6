#include "consensus/acceptor/backup_witness.h"

#include "consensus/wire/greeting_messages.h"

#include <algorithm>

namespace annulus::consensus {

static_assert(backup_answer_bytes(kDecisionTimesMax) <= kSettingsBytesMax,
              "an answer must fit into one packet, as a greeting does");

/// Marks that are close in time become one that spans both, so a time is never too early.
void BackupWitness::add_mark(Instance below, Nanos now) {
  awaits_turn_ = true;
  if (are_close(marks_.back().at, now)) {
    marks_.back().below = below;
    marks_.back().at = now;
    return;
  }
  marks_.push_back({below, next_accepted_at(now), now});
  while (marks_.size() == kMarksMax) {
    resolution_ *= 2;
    std::size_t kept = 0;
    for (Mark mark : marks_) {
      if (kept != 0 && are_close(marks_[kept - 1].at, mark.at)) {
        mark.accepted_at = marks_[--kept].accepted_at;
      }
      marks_[kept++] = mark;
    }
    marks_.resize(kept);
  }
}

void BackupWitness::note_accepted(Instance accepted_below, Nanos now) {
  if (!marks_.empty() && marks_.back().below < pending_below_) return;
  pending_below_ = accepted_below;
  pending_since_ = marks_.empty() ? kUnwitnessed : now;
}

bool BackupWitness::on_frame(const Received& in, Nanos now, Effects& effects) {
  if (in.type != MessageType::kBackupAsk) return false;
  if (log_ == nullptr) return true;
  note_accepted(window_.accepted_below(), now);
  const BackupAnswer answer{.fingerprint = fingerprint_.under(members_.versions.rules()),
                            .kept_from = raw(log_->kept_from()),
                            .chosen_below = raw(window_.chosen_below())};
  on_ask(in, answer, now, effects);
  return true;
}

/// The last mark always stays and is always sent, even if it is not after the instance.
std::vector<BackupWitness::Mark>::iterator BackupWitness::first_mark_after(std::uint64_t instance) {
  return std::partition_point(marks_.begin(), marks_.end() - 1,
                              [instance](Mark mark) { return raw(mark.below) <= instance; });
}

/// Takes what the backup says of itself, unless it is a second one. That would release the log that
/// the first still needs, and hide its age.
bool BackupWitness::admit(const BackupAsk& ask, Nanos now) {
  if (!marks_.empty() && ask.backup != backup_ && now - asked_at_ < kTakeoverAfter) return false;
  backup_ = ask.backup;
  asked_at_ = now;
  failures_ = ask.failures;
  restorable_at_ = now - static_cast<Nanos>(ask.age_us.get()) * kMicrosecond;
  gaps_ = ask.gaps;
  if (log_ != nullptr) log_->keep_for_backup(Instance{ask.needed_from.get()});
  return true;
}

void BackupWitness::on_ask(const Received& in, BackupAnswer answer, Nanos now, Effects& effects) {
  const auto& ask = message<BackupAsk>(in.frame);
  const bool is_admitted = admit(ask, now);
  const Instance chosen_below{answer.chosen_below.get()};
  if (marks_.empty()) {
    marks_.push_back({chosen_below, kUnwitnessed, now});
    awaits_turn_ = true;
  }
  note(chosen_below, now);
  if (const auto kept = first_mark_after(ask.needed_from); is_admitted && kept != marks_.begin()) {
    forgotten_below_ = std::prev(kept)->below;
    marks_.erase(marks_.begin(), kept);
  }
  if (marks_.size() < kMarksMax / 8) resolution_ = kResolution;

  const auto in_ms = [](Nanos duration) {
    return static_cast<std::uint32_t>(
        std::min<Nanos>(duration / kMillisecond, BackupAnswerTail::kUnknown));
  };
  BackupAnswerTail tail{.serves_another = static_cast<std::uint8_t>(!is_admitted),
                        .pending_ms = in_ms(now - next_accepted_at(now))};
  auto mark = first_mark_after(ask.times_from);
  answer.asked_at = ask.asked_at;
  answer.count =
      static_cast<std::uint8_t>(std::min<std::ptrdiff_t>(marks_.end() - mark, kDecisionTimesMax));
  Outgoing& out =
      effects.send_now(in.from, MessageType::kBackupAnswer, backup_answer_bytes(answer.count));
  out.is_datagram = true;
  std::memcpy(out.message(), &answer, sizeof answer);
  auto* const times = reinterpret_cast<DecisionTime*>(out.message() + sizeof answer);
  for (std::uint32_t i = 0; i < answer.count; ++i, ++mark) {
    times[i] = {raw(mark->below), static_cast<std::uint64_t>((now - mark->at) / kMicrosecond)};
    tail.accepted_ms[i] = in_ms(mark->at - mark->accepted_at);
  }
  if (ask.times_from < raw(forgotten_below_)) tail.accepted_ms[0] = BackupAnswerTail::kUnknown;
  std::memcpy(static_cast<void*>(times + answer.count), &tail, sizeof tail);
}

std::uint64_t BackupWitness::age_ms(Nanos now) const {
  return marks_.empty() ? 0 : static_cast<std::uint64_t>((now - restorable_at_) / kMillisecond) + 1;
}

void BackupWitness::set_figures(OrderFigures& figures, Nanos now) const {
  figures[OrderFigure::kBackupAgeMs].set(age_ms(now));
  figures[OrderFigure::kBackupGaps].set(gaps());
  figures[OrderFigure::kBackupFailures].set(failures_);
}

}  // namespace annulus::consensus
