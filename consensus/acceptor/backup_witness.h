// An acceptor's dealings with a continuous backup. It remembers when the instances that the backup
// lacks were decided, and how old the backup is, which a backup that is down cannot report itself.
#pragma once

#include <cstdint>
#include <utility>
#include <vector>

#include "consensus/acceptor/instance_window.h"
#include "consensus/side_role.h"
#include "consensus/wire/backup_messages.h"

namespace annulus::consensus {

class BackupWitness final : public SideRole {
 public:
  /// Times are late by less than this. It doubles whenever kMarksMax of them are waiting.
  static constexpr Nanos kResolution = 10 * kMillisecond;
  static constexpr std::size_t kMarksMax = 8'192;
  /// It serves one backup, and takes another only after the first has been silent for this long.
  static constexpr Nanos kTakeoverAfter = 3 * kSecond;

  /// The references and the log outlive it. Without a log, it answers no backup.
  BackupWitness(const Configuration& members, const InstanceWindow& window, AcceptorLog* log,
                SettingsFingerprint fingerprint)
      : members_(members), window_(window), log_(log), fingerprint_(fingerprint) {
    marks_.reserve(kMarksMax);
  }

  bool on_frame(const Received& in, Nanos now, Effects& effects) override;
  void set_figures(OrderFigures& figures, Nanos now) const override;
  /// Call it at the start of every turn. The `now` of a turn may be earlier than the decisions that
  /// arrive in it, for example if the thread loses its CPU. So they get the time of the next turn.
  void begin_turn(Nanos now) {
    if (std::exchange(awaits_turn_, false)) marks_.back().at = now;
  }
  /// Whether the next turn should follow at once, so that a time is not needlessly late.
  bool awaits_turn() const { return awaits_turn_; }
  /// Call it in every turn. It remembers nothing until a backup has asked.
  void note(Instance chosen_below, Nanos now) {
    if (!marks_.empty() && chosen_below > marks_.back().below) add_mark(chosen_below, now);
  }
  /// Call it every few milliseconds.
  void note_accepted(Instance accepted_below, Nanos now);
  /// Completes the answer with `asked_at` and the times, and sends it.
  void on_ask(const Received& in, BackupAnswer answer, Nanos now, Effects& effects);

  /// It is 0 only if no backup has asked.
  std::uint64_t age_ms(Nanos now) const;
  std::uint32_t gaps() const { return gaps_; }

 private:
  static constexpr Nanos kUnwitnessed = INT64_MIN / 2;

  /// It stands for the instances from the previous mark up to `below`.
  struct Mark {
    Instance below{};
    Nanos accepted_at = 0;  // of the first of them
    Nanos at = 0;           // All were known to be decided by then.
  };

  bool admit(const BackupAsk& ask, Nanos now);
  void add_mark(Instance below, Nanos now);
  std::vector<Mark>::iterator first_mark_after(std::uint64_t instance);
  /// When the instance after the last mark was accepted, or else `now`.
  Nanos next_accepted_at(Nanos now) const {
    return marks_.back().below < pending_below_ ? pending_since_ : now;
  }
  bool are_close(Nanos a, Nanos b) const { return a / resolution_ == b / resolution_; }

  const Configuration& members_;
  const InstanceWindow& window_;
  AcceptorLog* const log_;
  const SettingsFingerprint fingerprint_;
  std::vector<Mark> marks_;  // ascending
  bool awaits_turn_ = false;
  Nanos resolution_ = kResolution;
  Instance forgotten_below_{};
  Instance pending_below_{};  // The instances before it were accepted by `pending_since_`.
  Nanos pending_since_ = kUnwitnessed;

  // These describe the backup that it serves.
  std::uint64_t backup_ = 0;
  Nanos asked_at_ = 0;
  std::uint32_t failures_ = 0;
  Nanos restorable_at_ = 0;
  std::uint32_t gaps_ = 0;
};

}  // namespace annulus::consensus
