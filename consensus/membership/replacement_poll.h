// Before a coordinator proposes to replace an acceptor that has lost its votes, it asks whether a
// majority of the members can decide that (protocol.md T28). A proposal is never withdrawn, so one
// that cannot be decided now would remove the acceptor later, when its disk may be back.
// Pure; the acceptor's node owns it.
#pragma once

#include <array>
#include <cstdint>

#include "consensus/effects.h"
#include "consensus/ring.h"

namespace annulus::consensus {

class ReplacementPoll {
 public:
  static constexpr Nanos kAskEvery = 20 * kMillisecond;
  /// A member that has not answered for this time may have died since its answer.
  static constexpr Nanos kAnswerCountsFor = 500 * kMillisecond;

  /// `members` outlives it.
  explicit ReplacementPoll(const Configuration& members) : members_(members) {}

  /// Takes a request of the node at the address of acceptor `place`. Returns whether a majority of
  /// the members without that one has answered since its first request. It needs room for a frame
  /// to each acceptor.
  bool on_request(std::uint32_t place, std::uint64_t incarnation, std::uint32_t self, Nanos now,
                  Effects& effects);
  /// The question is a PreVote, which acceptors of every release answer if they can vote. Those of
  /// an election have lower numbers.
  static bool is_own(std::uint32_t question) { return question >= kFirstQuestion; }
  void on_answer(NodeId sender, std::uint32_t question, Nanos now);

 private:
  static constexpr std::uint32_t kFirstQuestion = 1U << 31U;

  struct Place {
    std::uint64_t incarnation = 0;     // of the node that asks for it
    std::uint32_t first_question = 0;  // after the first request of that node
    std::uint32_t answered = 0;        // the latest question that its member has answered
    Nanos answered_at = 0;
  };

  const Configuration& members_;
  std::uint32_t epoch_ = 0;  // of the configuration whose indices places_ uses
  std::array<Place, kAcceptorsMax> places_{};
  std::uint32_t next_question_ = kFirstQuestion;
  Nanos ask_at_ = 0;
};

}  // namespace annulus::consensus
