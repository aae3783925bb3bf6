// The client's side of hints (hint_messages.h): it keeps all replicas told which topics the client
// wants, and notices when hints were lost. Pure: messages and time in, effects out.
#pragma once

#include <array>
#include <cstdint>
#include <span>
#include <vector>

#include "consensus/effects.h"
#include "consensus/ring.h"
#include "consensus/wire/hint_messages.h"

namespace annulus::consensus {

class HintListener {
 public:
  /// `epoch` is the client's. `configuration` outlives it.
  HintListener(const Configuration& configuration, std::uint64_t epoch, bool client_server);

  /// Each listen() needs its own unlisten(). A topic stays registered for a moment after the last
  /// one, so that listening again costs no message.
  void listen(std::uint64_t topic);
  void unlisten(std::uint64_t topic);

  /// Needs room for a frame to each replica. Returns when to be called again.
  Nanos poll(Nanos now, Effects& effects);
  /// Returns the topics of a valid message, which are kept until the next call.
  std::span<const std::uint64_t> on_hints(NodeId from, const Hints& hints);

 private:
  enum class State : std::uint8_t {
    kAbsent,
    kAdded,   // It is not in the filter yet.
    kListed,  // It has had users since the last renewal.
    kUnused,  // The next renewal takes it out of the filter.
  };
  struct Bucket {
    std::uint32_t users = 0;
    State state = State::kAbsent;
  };

  bool drop_unused_buckets();

  const Configuration& configuration_;
  const bool client_server_;
  Listen message_{};
  std::vector<Bucket> buckets_;
  std::vector<std::uint64_t> added_;  // one topic for each bucket in the state kAdded
  Nanos renew_at_ = kNever;
  std::array<std::uint32_t, kLearnersMax> sequences_next_{};
  std::array<std::uint64_t, Hints::kTopicsMax + 1> topics_{};
};

}  // namespace annulus::consensus
