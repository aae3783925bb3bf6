// Asks the acceptors how far a replica must execute before a read, and computes that index from
// their reports (docs/internals/reads.md). ReadIndex owns it and decides when to ask.
//
// Questions are numbered. An answer also serves all earlier questions, since it was given after
// they were sent, so only the latest answer of each acceptor is kept.
#pragma once

#include <array>
#include <cstdint>

#include "consensus/effects.h"
#include "consensus/ring.h"
#include "consensus/wire/index_report.h"
#include "consensus/wire/port.h"

namespace annulus::consensus {

class IndexQuestions {
 public:
  /// `epoch` names this start of the node.
  IndexQuestions(const Configuration& configuration, std::uint64_t epoch)
      : configuration_(configuration), epoch_(epoch) {}

  /// The number of the last question, or 0 before the first.
  std::uint64_t last() const { return last_; }
  /// Sends the next question to the coordinator of `ballot`, and to as many other acceptors as a
  /// quorum needs. The acceptor behind `local`, which may be null, answers at once. `effects` needs
  /// room for a frame to each acceptor.
  void ask(Ballot ballot, const IndexBoard* local, Effects& effects);
  /// Makes ask() send to all acceptors, until a quorum has shown that it answers.
  void forget_responders();
  /// Returns whether the answer is news.
  bool on_answer(const Received& in);
  /// Forgets all answers, because the configuration has changed.
  void on_configuration();

  struct Index {
    Instance below = kNoIndex;
    bool skips_accepts = false;  // It is a coordinator's, and lower than T20 would allow.
  };
  /// The lowest valid index for reads that arrived before `question` was sent, if any.
  Index index_for(std::uint64_t question) const;

 private:
  struct Answer {
    std::uint64_t question = 0;
    IndexReport report;
  };

  bool record(std::uint64_t question, const IndexReport& report);
  AcceptorSet choose(Ballot ballot) const;
  std::span<const Answer> answers() const {
    return {answers_.data(), configuration_.acceptors.size()};
  }

  const Configuration& configuration_;
  const std::uint64_t epoch_;
  std::uint64_t last_ = 0;
  std::array<Answer, kAcceptorsMax> answers_;
  /// The acceptors that have answered a question after `responders_after_`, the fastest first.
  std::array<std::uint32_t, kAcceptorsMax> responders_{};
  std::uint32_t responder_count_ = 0;
  std::uint64_t responders_after_ = 0;
};

}  // namespace annulus::consensus
