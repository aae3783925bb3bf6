// Asks the acceptors which decided instances they have, and when those were decided. The same
// question tells them what the backup still needs, and how old it is. LogFetcher owns it. All times
// are on the steady clock.
#pragma once

#include <optional>
#include <vector>

#include "consensus/wire/backup_messages.h"
#include "consensus/wire/port.h"

namespace annulus::tools {

/// What is on the backup's disk.
struct BackupStanding {
  consensus::Instance last{};
  std::uint64_t age_us = 0;
  std::uint32_t gaps = 0;
  std::uint64_t backup = 0;  // See BackupAsk for these two.
  std::uint32_t failures = 0;
};

class AcceptorPoll {
 public:
  static constexpr Nanos kInterval = 20 * kMillisecond;
  static constexpr Nanos kAnswerLifetime = kSecond;

  struct Answer {
    dataplane::Endpoint from;
    consensus::NodeId node{};
    std::uint64_t epoch = 0;  // of the acceptor's start
    Nanos asked_at = 0;
    Nanos received_at = 0;
    consensus::Instance kept_from{};
    consensus::Instance chosen_below{};
    std::vector<consensus::DecisionTime> times;
    consensus::BackupAnswerTail tail{};
  };

  /// `members` outlives it.
  explicit AcceptorPoll(const consensus::Configuration& members) : members_(members) {}

  /// `next` is the first instance that has not been fetched.
  void tick(const BackupStanding& standing, consensus::Instance next, Nanos now,
            consensus::Effects& effects);
  void on_answer(const consensus::Received& in, Nanos now);

  /// The recent answers, at most one from each acceptor.
  const std::vector<Answer>& answers() const { return answers_; }
  const Answer* answer_of(const dataplane::Endpoint& acceptor) const;
  bool has_majority() const { return std::ssize(answers_) >= members_.majority(); }
  bool has_all() const { return answers_.size() >= members_.acceptors.size(); }
  /// The first answers are so recent that more may follow.
  bool is_starting() const { return rounds_ < kRoundsForAll; }
  /// The acceptors go on serving another backup.
  bool is_refused() const { return is_refused_; }
  /// Counts rounds of questions, so that a pause of this process does not look like silence.
  Nanos silence() const { return unanswered_ * kInterval; }

  consensus::Instance chosen_below() const;
  /// Some acceptor has not told the times from this instance on yet.
  consensus::Instance timed_below() const;
  /// The earliest time at which an acceptor knew the instance to be decided, or else `now`.
  Nanos decided_at(consensus::Instance instance, Nanos now) const;
  /// The last time at which the instance cannot have been decided, if a majority has witnessed one.
  std::optional<Nanos> undecided_at(consensus::Instance instance) const;

 private:
  static constexpr std::int64_t kRoundsForAll = 25;

  const consensus::Configuration& members_;
  std::vector<Answer> answers_;
  Nanos ask_at_ = 0;
  std::int64_t rounds_ = 0;  // since there have been answers
  Nanos refused_since_ = kNever;
  bool is_refused_ = false;
  std::int64_t unanswered_ = 0;
};

}  // namespace annulus::tools
