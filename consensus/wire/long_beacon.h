// The long form of MessageType::kBeacon, with which the Sentinel ports agree on a master. Proxies
// are not members, so the feature level does not tell whether one knows this form. A proxy
// therefore sends both forms, and one that knows only the short form drops this one.
#pragma once

#include <cstdint>

#include "dataplane/wire_int.h"

namespace annulus::consensus {

struct LongBeacon {
  u64le epoch;   // It rises with each change of the master.
  u32le master;  // the id of a proxy
  std::uint8_t is_ready;
  std::uint8_t is_full;       // The sender can take no further client.
  std::uint8_t hears_master;  // The master itself has told the sender that it is ready.
};
static_assert(sizeof(LongBeacon) == 15);

}  // namespace annulus::consensus
