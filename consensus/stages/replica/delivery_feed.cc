#include "consensus/stages/replica/delivery_feed.h"

#include <algorithm>

namespace annulus::consensus {
namespace {

constexpr std::uint32_t kProposedAhead = 8;

}  // namespace

std::uint32_t DeliveryFeed::deliver(Nanos now) {
  if (!context_.learner.next_chosen()) return 0;
  std::uint32_t delivered = 0;
  for (Delivery delivery;
       context_.recovery ? context_.recovery->has_room() : context_.rings.deliveries.room() > 0;
       ++delivered) {
    if (!next_learned(delivery)) return delivered;
    delivery.may_race = may_race(delivery);
    context_.traces.on_delivered(Timeline::Kind::kOrdered, delivery, now);
    context_.recovery ? context_.recovery->take(std::move(delivery))
                      : CHECK(context_.rings.deliveries.push(std::move(delivery)));
  }
  context_.learner.count_back_pressure();
  return delivered;
}

/// A worker with a backlog of deliveries has no time to speculate.
void DeliveryFeed::tell_ahead() {
  if (!context_.rings.looks_ahead->load(std::memory_order_relaxed) ||
      !context_.standing().is_current)
    return;
  const std::uint32_t backlog_max =
      std::min(kProposedAhead, context_.rings.deliveries.capacity() / 2);
  for (Delivery delivery; context_.rings.deliveries.size() < backlog_max &&
                          context_.learner.next_proposed(delivery);) {
    delivery.may_race = may_race(delivery);
    context_.rings.deliveries.push(std::move(delivery));
  }
}

/// Unless the state is divided, a reply does not say which partitions it is for.
bool DeliveryFeed::may_race(const Delivery& delivery) const {
  if (!context_.options.races) return false;
  if (!context_.options.divided &&
      !contains(context_.options.learner.partitions, delivery.value.mask))
    return false;
  return !context_.is_behind && !delivery.is_replayed && checks_.may_answer() &&
         context_.learner.decided_below() <= delivery.instance + kRaceBacklogMax &&
         context_.rings.deliveries.size() <= kRaceBacklogMax;
}

/// The next value for the worker. It skips changes of members, because a replica that got here with
/// another's state cannot tell whether one was overtaken; it learns the members from the acceptors
/// instead. Only the versions in a change concern the worker.
bool DeliveryFeed::next_learned(Delivery& delivery) {
  while (context_.learner.next(delivery)) {
    if (!delivery.value.membership()) return true;
    // The frames that decide an identity do not carry it yet, and a checkpoint must not lack it.
    context_.founding.learn(founding_in(delivery.bytes.bytes()));
    if (versions_in(delivery.bytes.bytes()) != Versions{}) return true;
  }
  return false;
}

}  // namespace annulus::consensus
