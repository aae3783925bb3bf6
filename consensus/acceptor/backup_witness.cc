#include "consensus/acceptor/backup_witness.h"

#include <algorithm>

namespace annulus::consensus {

static_assert(sizeof(BackupAnswer) + kDecisionTimesMax * sizeof(DecisionTime) <= kSettingsBytesMax,
              "an answer must fit into one packet, as a greeting does");

/// A new mark replaces one that is close in time, so a recorded time is never too early.
void BackupWitness::add_mark(Instance below, Nanos now) {
  if (are_close(marks_.back().at, now)) marks_.pop_back();
  marks_.push_back({below, now});
  while (marks_.size() == kMarksMax) {
    resolution_ *= 2;
    const auto kept = std::unique(marks_.rbegin(), marks_.rend(),
                                  [this](Mark a, Mark b) { return are_close(a.at, b.at); });
    marks_.erase(marks_.begin(), kept.base());
  }
}

bool BackupWitness::on_frame(const Received& in, Nanos now, Effects& effects) {
  if (in.type != MessageType::kBackupAsk) return false;
  if (log_ == nullptr) return true;
  log_->keep_for_backup(Instance{message<BackupAsk>(in.frame).needed_from.get()});
  const BackupAnswer answer{.fingerprint = fingerprint_,
                            .kept_from = raw(log_->kept_from()),
                            .chosen_below = raw(acceptor_.chosen_below())};
  on_ask(in, answer, now, effects);
  return true;
}

void BackupWitness::on_ask(const Received& in, BackupAnswer answer, Nanos now, Effects& effects) {
  const auto& ask = message<BackupAsk>(in.frame);
  restorable_at_ = now - static_cast<Nanos>(ask.age_us.get()) * kMicrosecond;
  gaps_ = ask.gaps;
  const Instance chosen_below{answer.chosen_below.get()};
  if (marks_.empty()) marks_.push_back({chosen_below, now});
  note(chosen_below, now);
  // The last mark always stays and is always sent, even if it is not after the instance.
  const auto first_after = [this](std::uint64_t instance) {
    return std::partition_point(marks_.begin(), marks_.end() - 1,
                                [instance](Mark mark) { return raw(mark.below) <= instance; });
  };
  marks_.erase(marks_.begin(), first_after(ask.needed_from));
  if (marks_.size() < kMarksMax / 8) resolution_ = kResolution;

  auto mark = first_after(ask.times_from);
  answer.asked_at = ask.asked_at;
  answer.count =
      static_cast<std::uint8_t>(std::min<std::ptrdiff_t>(marks_.end() - mark, kDecisionTimesMax));
  Outgoing& out = effects.send_now(in.from, MessageType::kBackupAnswer,
                                   sizeof answer + answer.count * sizeof(DecisionTime));
  out.is_datagram = true;
  std::memcpy(out.message(), &answer, sizeof answer);
  auto* const times = reinterpret_cast<DecisionTime*>(out.message() + sizeof answer);
  for (std::uint32_t i = 0; i < answer.count; ++i, ++mark) {
    times[i] = {raw(mark->below), static_cast<std::uint64_t>((now - mark->at) / kMicrosecond)};
  }
}

std::uint64_t BackupWitness::age_ms(Nanos now) const {
  return marks_.empty() ? 0 : static_cast<std::uint64_t>((now - restorable_at_) / kMillisecond) + 1;
}

void BackupWitness::set_figures(OrderFigures& figures, Nanos now) const {
  figures[OrderFigure::kBackupAgeMs].set(age_ms(now));
  figures[OrderFigure::kBackupGaps].set(gaps());
}

}  // namespace annulus::consensus
