#include "services/redis/pubsub/hub_receiver.h"

#include <algorithm>
#include <array>

#include "services/redis/body.h"
#include "services/redis/notifications/events.h"
#include "services/redis/pubsub/pubsub_hub.h"

namespace annulus::statemachine::kv::redis {

std::uint32_t HubReceiver::log_bytes_max() const {
  return static_cast<std::uint32_t>(std::min<std::int64_t>(table_.limit() / 8, kHubLogBytesMax));
}

/// While this much was free, no delivery may be refused, because only some replicas check the
/// limit. The next delivery asks for its growth again. The headroom covers the share of that which
/// depends on the limit, and the second term covers the rest. An event's payload is at most a key.
std::uint64_t HubReceiver::reserve_bytes() const {
  return (PubsubHub::deliveries_growth(log_bytes_max()) + kKeyBytesMax) +
         (PubsubHub::deliveries_growth(0) + kKeyBytesMax);
}

bool HubReceiver::wants_outputs() const {
  const StoredKey key(kInternalSpace, hub_key(hub_class()));
  const KvEntry* const hub =
      table_.find(table_.locate(table_.place_hash(key.bytes())), key.bytes());
  return hub != nullptr && hub->type() == KvType::kHash;
}

OutputReceiver::BodyStart HubReceiver::start_for(Bytes body, std::uint32_t wanted) const {
  return start_with_events(body, effective_events(static_cast<EventMask>(wanted)));
}

std::optional<OutputReceiver::BodyStart> HubReceiver::deciding_bits(Bytes body,
                                                                    std::uint32_t wanted) const {
  return bits_deciding_events(body, effective_events(static_cast<EventMask>(wanted)));
}

void HubReceiver::make_delivery(Bytes outputs, std::vector<std::byte>& body) const {
  const HubRequest request{hub_class(), HubAction::kDeliver, log_bytes_max()};
  const std::array arguments{kHubUpdateCommand, wire_text(request), as_text(outputs)};
  body.resize(body_bytes(arguments));
  encode({}, arguments, body);
}

void HubReceiver::make_loss_notice(std::vector<std::byte>& body) const {
  const StoredKey key(kInternalSpace, hub_key(hub_class()));
  const KvRequest request{.op = KvOp::kRemove, .key = key.bytes()};
  body.resize(kv::body_bytes(request));
  kv::encode(request, body);
}

}  // namespace annulus::statemachine::kv::redis
