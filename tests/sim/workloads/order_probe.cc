#include "tests/sim/workloads/order_probe.h"

#include <algorithm>
#include <string>

#include "dataplane/hash.h"

namespace annulus::sim {

dataplane::PollResult OrderProbe::poll(Nanos now, std::uint32_t /*budget*/) {
  for (consensus::Delivery delivery; deliveries_.pop(delivery);) take(delivery);
  if (now >= propose_at_) {
    propose_at_ = now + rng_.between(500, 4'000) * kMicrosecond;
    propose();
  }
  if (now >= read_at_) {
    read_at_ = now + rng_.between(200, 2'000) * kMicrosecond;
    // A read carries the instance that it must follow in the place of its sequence number.
    const consensus::ValueId id{.sequence = raw(ledger_.delivered_last)};
    channel_.reads.push({.value = {.id = id}});
  }
  return {0, std::min(propose_at_, read_at_)};
}

void OrderProbe::take(const consensus::Delivery& delivery) {
  if (delivery.kind == consensus::DeliveryKind::kDecided) {
    delivered_last_ = delivery.instance;
    ledger_.delivered_last = std::max(ledger_.delivered_last, delivered_last_);
    return;
  }
  CHECK(delivery.kind == consensus::DeliveryKind::kRead);
  ++reads_answered_;
  read_last_ = consensus::Instance{delivery.value.id.sequence};
  if (read_last_ <= delivered_last_) return;
  ledger_.failure.set("stale read: server " + std::to_string(server_) + " reads as of instance " +
                      std::to_string(raw(delivered_last_)) + " after instance " +
                      std::to_string(raw(read_last_)) + " was delivered");
}

/// Each value is sent once, and says that no earlier one will be repeated.
void OrderProbe::propose() {
  const consensus::Value value{{consensus::kNoNode, 1 + std::uint64_t{server_}, ++proposed_},
                               dataplane::hash_bytes(ledger_.payload.bytes()),
                               consensus::kAllPartitions,
                               ledger_.payload.size()};
  const consensus::Submit submit{consensus::to_wire(value),
                                 consensus::to_wire(consensus::cut(value.bytes, value.bytes, 0)),
                                 proposed_};
  proposals_.push({submit, ledger_.payload});
}

}  // namespace annulus::sim
