// The messages by which a client tells a busy replica from one that has failed. It asks before it
// has a costly read executed elsewhere (busy_replicas.h). They are sent from feature level 7 on.
#pragma once

#include "consensus/wire/messages.h"

namespace annulus::consensus {

struct BusyAsk {
  u64le epoch;  // of the client
};
static_assert(sizeof(BusyAsk) == 8);

struct BusyAnswer {
  u64le epoch;
  /// The age of the oldest batch that a worker is executing. It is 0 if all workers are idle.
  u32le backlog_us;
};
static_assert(sizeof(BusyAnswer) == 12);

}  // namespace annulus::consensus
