#include "consensus/proposer/founding_watch.h"

#include "consensus/wire/read_messages.h"

#include <utility>

namespace annulus::consensus {

FoundingWatch::Verdict FoundingWatch::judge_other(FoundingId theirs, const Received& in,
                                                  Nanos now) {
  // Proxies and nodes without data send no identity.
  if (!is_named(theirs)) return Verdict::kAccept;
  if (own_ == kNoFounding) {
    own_ = theirs;
    return Verdict::kAccept;
  }
  if (std::exchange(other_, theirs) != theirs || now - other_last_heard_ > kPauseMax) {
    other_first_heard_ = now;
  }
  other_last_heard_ = now;
  // Only a founding with a quorum can have ordered a value of this client, or confirmed its read.
  const bool has_served =
      in.type == MessageType::kReply && message<Reply>(in.frame).value.epoch == epoch_;
  return has_served || now - other_first_heard_ >= kPatience ? Verdict::kReplaced : Verdict::kDrop;
}

}  // namespace annulus::consensus
