// Before a coordinator proposes an upgrade, it asks every member what its program supports. Answers
// count for a moment only, since a member may go back to the old release at any time until then.
#pragma once

#include <cstdint>

#include "consensus/effects.h"
#include "consensus/ring.h"
#include "consensus/wire/port.h"

namespace annulus::consensus {

struct SupportAsk {
  u64le epoch;  // of the asker's start
  u64le question;
};
struct SupportAnswer {
  SupportAsk ask;
  WireVersions newest;
};

class SupportPoll {
 public:
  /// A member that has not answered within this time of the others makes all of them answer again.
  static constexpr Nanos kRound = 250 * kMillisecond;

  /// `members` and `asker` outlive it.
  SupportPoll(const Configuration& members, const PortIdentity& asker)
      : members_(members), asker_(asker) {}

  /// Whether all members have just said that they support `wanted`. It asks those who have not, for
  /// which it needs room for a frame to each member. Call it again soon if the result is false.
  bool all_support(const Versions& wanted, Nanos now, Effects& effects);
  void on_answer(const Received& in);

  static void answer(const Received& ask, const Versions& newest, Effects& effects);

 private:
  const Configuration& members_;
  const PortIdentity& asker_;
  // The round that is under way.
  std::uint64_t question_ = 0;
  Versions wanted_;
  std::uint32_t epoch_ = 0;  // of the configuration whose indexes the sets below have
  Nanos ends_at_ = 0;
  std::uint32_t acceptors_ = 0;  // A bit for each one that supports wanted_.
  std::uint32_t learners_ = 0;
};

}  // namespace annulus::consensus
