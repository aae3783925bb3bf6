// Tells a client when its cluster has been replaced by one that was founded anew from the same file
// (protocol.md T27). The members of both have the same addresses, so only the identity in their
// frames tells them apart. The client's core owns it.
#pragma once

#include <cstdint>

#include "consensus/wire/port.h"

namespace annulus::consensus {

class FoundingWatch {
 public:
  /// One server with the disks of another founding may answer before the cluster does. So another
  /// founding that has decided nothing for this client counts only once it alone has been heard for
  /// this long.
  static constexpr Nanos kPatience = 250 * kMillisecond;
  /// A longer pause between its frames starts that time again.
  static constexpr Nanos kPauseMax = 2 * kSecond;

  enum class Verdict : std::uint8_t {
    kAccept,
    kDrop,
    kReplaced,  // The frame is of a founding that has taken the place of the client's.
  };

  /// `epoch` is that of the client's values.
  explicit FoundingWatch(std::uint64_t epoch) : epoch_(epoch) {}

  Verdict judge(const Received& in, Nanos now) {
    const FoundingId theirs{in.frame.header->sequence.get()};
    if (theirs != own_) return judge_other(theirs, in, now);
    other_ = kNoFounding;
    return Verdict::kAccept;
  }
  /// Makes the founding of the frame that was judged kReplaced the client's own.
  void follow_replacement() { own_ = other_; }

 private:
  Verdict judge_other(FoundingId theirs, const Received& in, Nanos now);

  const std::uint64_t epoch_;
  FoundingId own_ = kNoFounding;
  FoundingId other_ = kNoFounding;  // It has been heard since the client's own was.
  Nanos other_first_heard_ = 0;
  Nanos other_last_heard_ = 0;
};

}  // namespace annulus::consensus
