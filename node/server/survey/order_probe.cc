#include "node/server/survey/order_probe.h"

#include <cstring>

#include "dataplane/hash.h"
#include "statemachine/batch.h"

namespace annulus::tools {
namespace {

struct ProbeBatch {
  statemachine::BatchHeader batch;
  statemachine::CommandHeader command;
  /// Dividing the state at no border is a no-op that replicas of every release answer.
  statemachine::DivideState body;
};
static_assert(sizeof(ProbeBatch) == kOrderProbeBytes);

}  // namespace

OrderProbe make_order_probe(const consensus::ValueId& id, const dataplane::Endpoint& reply_to,
                            dataplane::BufferPool& pool, consensus::PartitionMask mask) {
  OrderProbe probe{.payload = pool.allocate()};
  if (!probe.payload) return probe;
  const ProbeBatch bytes{
      .batch = {.version = statemachine::kBatchVersion,
                .count = std::uint16_t{1},
                .proposer = raw(id.proposer),
                .epoch = id.epoch,
                .sequence = id.sequence,
                .mask = raw(mask),
                .reply_address = reply_to.address,
                .reply_port = reply_to.port,
                .replier = statemachine::kAnyReplica},
      .command = {.bytes = std::uint32_t{sizeof bytes.body},
                  .service = statemachine::kSystemService},
      .body = {.kind = static_cast<std::uint8_t>(statemachine::SystemCommand::kDivide)}};
  probe.payload.truncate(kOrderProbeBytes);
  std::memcpy(probe.payload.mutable_data(), &bytes, sizeof bytes);
  consensus::Value value{.id = id, .mask = mask};
  value.bytes = kOrderProbeBytes;
  value.content_hash = dataplane::hash_bytes(probe.payload.bytes());
  probe.message.value = consensus::to_wire(value);
  probe.message.fragment = consensus::to_wire(consensus::Fragment{0, 1, value.bytes});
  probe.message.oldest = id.sequence;
  return probe;
}

}  // namespace annulus::tools
