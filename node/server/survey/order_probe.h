// The command by which `annulus cluster status` finds out whether commands are executed right now.
// It takes the path of a client's command: the coordinator orders it, and every replica of every
// partition executes it and replies. It has no session, belongs to no service and changes nothing.
#pragma once

#include <cstdint>

#include "consensus/wire/messages.h"
#include "dataplane/buffer.h"

namespace annulus::tools {

struct OrderProbe {
  consensus::Submit message;
  dataplane::Slice payload;  // empty if the pool has no free buffer
};

constexpr std::uint32_t kOrderProbeBytes = 72;

/// `id` must differ from that of any other value. `pool` has buffers of kOrderProbeBytes.
OrderProbe make_order_probe(const consensus::ValueId& id, const dataplane::Endpoint& reply_to,
                            dataplane::BufferPool& pool,
                            consensus::PartitionMask mask = consensus::kAllPartitions);

}  // namespace annulus::tools
