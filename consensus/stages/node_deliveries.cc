// How a replica's network stage hands on what it has learned.
#include <algorithm>

#include "consensus/stages/acceptor_node.h"

namespace annulus::consensus {
namespace {

constexpr std::uint32_t kProposedAhead = 8;

}  // namespace

std::uint32_t LearnerNode::deliver() {
  if (options_.client_server) return deliver_directly(rings_.deliveries.room());
  if (!learner_.next_chosen()) return 0;
  std::uint32_t delivered = 0;
  for (Delivery delivery; recovery_ ? recovery_->has_room() : rings_.deliveries.room() > 0;
       ++delivered) {
    if (!next_learned(delivery)) return delivered;
    recovery_ ? recovery_->take(std::move(delivery))
              : CHECK(rings_.deliveries.push(std::move(delivery)));
  }
  learner_.count_back_pressure();
  return delivered;
}

/// A worker with a backlog of deliveries has no time to speculate.
void LearnerNode::tell_ahead() {
  if (!rings_.looks_ahead->load(std::memory_order_relaxed) || !current()) return;
  const std::uint32_t backlog_max = std::min(kProposedAhead, rings_.deliveries.capacity() / 2);
  for (Delivery delivery;
       rings_.deliveries.size() < backlog_max && learner_.next_proposed(delivery);) {
    rings_.deliveries.push(std::move(delivery));
  }
}

/// The next value for the worker. Changes of members are passed over: one that came to this place
/// with the state of another replica cannot tell whether another change has overtaken it. Whoever
/// acts under new members tells of them. Only the versions in them concern the worker.
bool LearnerNode::next_learned(Delivery& delivery) {
  while (learner_.next(delivery)) {
    if (!delivery.value.membership() || versions_in(delivery.bytes.bytes()) != Versions{}) {
      return true;
    }
  }
  return false;
}

std::uint32_t LearnerNode::deliver_directly(std::uint32_t room) {
  for (std::uint32_t delivered = 0; delivered < room; ++delivered) {
    const SubmitStreams::Ready* ready = direct_.front();
    if (ready == nullptr) return delivered;
    CHECK(rings_.deliveries.push(
        {DeliveryKind::kDirect, direct_next_, ready->value, ready->bytes, ready->received}));
    ++direct_next_;
    direct_.pop();
  }
  learner_.count_back_pressure();
  return room;
}

}  // namespace annulus::consensus
