// The messages by which a standby follows the order without being a member (follower.h). They are
// sent from feature level 7 on.
#pragma once

#include "consensus/wire/messages.h"

namespace annulus::consensus {

/// A standby repeats it to all acceptors, and to the other standbys.
struct Follow {
  u64le asked_at;  // by the standby's clock
  u64le from;      // It lacks this instance.
  u64le below;     // It has room for the values before this one.
  /// It is 0 unless the receiver is to send the values. A new number makes it begin at `from`.
  u64le stream;
};
static_assert(sizeof(Follow) == 32);

struct FollowAnswer {
  u64le asked_at;
  WireDecided held;  // The sender has these decided values, and knows of this ballot.
};
static_assert(sizeof(FollowAnswer) == 32);

/// One fragment of a decided value.
struct StandbyValue {
  u64le instance;
  WireValue value;
  WireFragment fragment;
};
static_assert(sizeof(StandbyValue) <= kFragmentMessageBytesMax);

}  // namespace annulus::consensus
