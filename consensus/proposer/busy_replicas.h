// Decides whether a client goes on waiting for a costly read whose answer is late. Another replica
// would do all of the work again, so the client waits for as long as the first says that it is busy
// with that read or with earlier ones. Pure; one core owns it.
#pragma once

#include <array>
#include <cstdint>

#include "consensus/effects.h"
#include "consensus/ring.h"
#include "consensus/wire/busy_messages.h"

namespace annulus::consensus {

class BusyReplicas {
 public:
  /// A replica that takes longer to answer a question counts as failed.
  static constexpr Nanos kAnswerWithin = 50 * kMillisecond;

  /// `epoch` is the client's, and `configuration` outlives this.
  BusyReplicas(const Configuration& configuration, std::uint64_t epoch)
      : configuration_(configuration), epoch_(epoch) {}

  /// Returns until when to wait for a request that was sent at `sent_at`, or `now` if it is late.
  /// `expected` is the time that its replica may need for it and for the work before it. With 0 it
  /// is cheap, and is repeated sooner than a question could be answered. `effects` must have room.
  Nanos wait_until(std::uint16_t replica, Nanos sent_at, Nanos expected, Nanos now,
                   Effects& effects);
  void on_answer(NodeId from, const BusyAnswer& answer, Nanos now);

 private:
  struct Question {
    Nanos asked_at = 0;
    Nanos answered_at = kNever;
    Nanos backlog = 0;
  };

  const Configuration& configuration_;
  const std::uint64_t epoch_;
  std::array<Question, kLearnersMax> last_{};  // by replica
};

}  // namespace annulus::consensus
