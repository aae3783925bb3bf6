#include "dataplane/auth/authenticated_transport.h"

#include <utility>

#include "dataplane/auth/sealing_transport.h"
#include "dataplane/counter_names.h"
#include "dataplane/prefetch.h"

namespace annulus::dataplane {
namespace {

/// How often one receive() reads the device to make up for what it has dropped.
constexpr std::uint32_t kDeviceReadsMax = 8;

}  // namespace

AuthenticatedTransport::AuthenticatedTransport(std::unique_ptr<Transport> device,
                                               const AuthOptions& options)
    : device_(std::move(device)),
      keyring_(options.keyring),
      endpoint_(device_->endpoint()),
      encrypt_(options.encrypt),
      decrypted_(options.buffers, device_->frame_bytes_max()),
      keys_(options.keyring, options.cluster),
      sealer_(*device_, keys_, options.salt, auth_counters_),
      admission_(sealer_, options.senders_max, ready_, auth_counters_),
      refusals_(*device_, options.cluster, ready_, auth_counters_) {
  ready_.reserve(2 * auth::Admission::kWaitingMax + auth::Refusals::kSourcesMax);
}

std::uint32_t AuthenticatedTransport::receive(Nanos now, std::span<RxFrame> frames) {
  keys_.refresh();
  if (has_senders_) sealer_.mark(now);
  admission_.begin_turn(now);
  std::uint32_t count = take_ready(frames);
  // Callers take a short result to mean that nothing else has arrived.
  for (std::uint32_t reads = 0; reads < kDeviceReadsMax && count < frames.size(); ++reads) {
    const std::span<RxFrame> room = frames.subspan(count);
    const std::uint32_t received = device_->receive(now, room);
    if (received > 1) admission_.prefetch(room.first(received));
    for (RxFrame& datagram : room.first(received)) {
      if (&datagram != &room[received - 1]) prefetch_packet((&datagram + 1)->head.bytes());
      if (!open(datagram, now)) {
        datagram = {};
      } else if (RxFrame& place = frames[count++]; &place != &datagram) {
        place = std::move(datagram);
      }
    }
    count += take_ready(frames.subspan(count));
    if (received < room.size()) break;
  }
  return count;
}

std::uint32_t AuthenticatedTransport::take_ready(std::span<RxFrame> frames) {
  if (ready_.empty()) return 0;
  const auto count = static_cast<std::uint32_t>(std::min(ready_.size(), frames.size()));
  std::move(ready_.begin(), ready_.begin() + count, frames.begin());
  ready_.erase(ready_.begin(), ready_.begin() + count);
  return count;
}

/// Returns true if `datagram` now holds content for the owner.
bool AuthenticatedTransport::open(RxFrame& datagram, Nanos now) {
  const auth::Envelope* const envelope = auth::parse_envelope(datagram.head.bytes());
  if (envelope == nullptr) {
    refusals_.on_no_envelope(datagram, now);
    return false;
  }
  const Endpoint to = envelope->to();
  if (to != endpoint_ && !has_endpoint(groups_, to)) {
    return drop(AuthCounter::kDropMisdirected);
  }
  // unwrap() may free the envelope.
  const auth::Origin origin{{datagram.from, envelope->salt}, envelope->number, to.multicast()};
  const std::uint8_t type = envelope->type;
  auth::Sender* const sender = admission_.find(origin.sender);
  const auth::PacketKey* const key = key_for(datagram, *envelope, sender, now);
  if (key == nullptr || !unwrap(*key, *envelope, datagram, now)) return false;

  if (type == auth::kChallengeType) {
    const auth::Challenge* const challenge = auth::parse_challenge(datagram.head.bytes());
    if (challenge == nullptr) return drop(AuthCounter::kDropMalformed);
    admission_.on_challenge(sender, origin, *challenge, now);
    return false;
  }
  if (!admission_.on_datagram(sender, origin, datagram, now)) return false;
  auth_counters_[AuthCounter::kAccepted].add();
  if (encrypt_ && type != auth::kEncryptedType) {
    auth_counters_[AuthCounter::kAcceptedUnencrypted].add();
  }
  return true;
}

/// Returns null if the datagram has been refused.
const auth::PacketKey* AuthenticatedTransport::key_for(const RxFrame& datagram,
                                                       const auth::Envelope& envelope,
                                                       auth::Sender* sender, Nanos now) {
  const std::optional<std::size_t> slot = keys_.slot_of(envelope.key);
  if (!slot) {
    refusals_.on_mismatch(datagram, auth::Mismatch::kUnknownKey, envelope.key, now);
    return nullptr;
  }
  if (sender != nullptr) return &keys_.key(*slot, sender->name, sender->keys[*slot]);
  // With one budget, the stream of a busy sender could crowd out the answer that admits it.
  Budget& budget = envelope.type == auth::kChallengeType ? challenge_budget_ : datagram_budget_;
  if (!budget.take(now)) {
    drop(AuthCounter::kDropOverBudget);
    return nullptr;
  }
  unknown_key_.generation = 0;
  return &keys_.key(*slot, {datagram.from, envelope.salt}, unknown_key_);
}

/// Verifies the tag, and replaces the datagram by its content. Returns false if it was refused.
bool AuthenticatedTransport::unwrap(const auth::PacketKey& key, const auth::Envelope& envelope,
                                    RxFrame& datagram, Nanos now) {
  const auth::ByteSpan head = datagram.head.bytes();
  const std::uint32_t body_bytes = datagram.head.size() - kEnvelopeBytes;
  Slice body;
  bool is_genuine = false;
  if (envelope.type == auth::kEncryptedType) {
    if (datagram.payload || body_bytes > decrypted_.capacity()) {
      return drop(AuthCounter::kDropMalformed);
    }
    body = decrypted_.allocate();
    if (!body) return drop(AuthCounter::kDropNoBuffer);
    body.truncate(body_bytes);
    is_genuine =
        key.decrypt(envelope.nonce(), head.first(kEnvelopeBytes).subspan(auth::kTaggedFrom),
                    head.subspan(kEnvelopeBytes), envelope.tag, body.mutable_data());
  } else {
    const auth::Tag tag = key.authenticate(envelope.nonce(), head.subspan(auth::kTaggedFrom),
                                           datagram.payload.bytes());
    is_genuine = auth::equal_in_constant_time(tag, envelope.tag);
  }
  if (!is_genuine) {
    refusals_.on_mismatch(datagram, auth::Mismatch::kBadTag, envelope.key, now);
    return false;
  }
  if (!body) {
    // Slice::part() would cost two locked instructions.
    const std::uint32_t offset = datagram.head.offset() + kEnvelopeBytes;
    body = Slice::adopt(datagram.head.detach(), offset, body_bytes);
  }
  datagram.head = std::move(body);
  return true;
}

void AuthenticatedTransport::transmit(Nanos now, std::span<TxFrame> frames) {
  keys_.refresh();
  sealer_.transmit(now, envelope_type(), frames);
}

std::unique_ptr<Transport> AuthenticatedTransport::make_sender() {
  std::unique_ptr<Transport> device = device_->make_sender();
  if (device == nullptr) return nullptr;
  has_senders_ = true;
  return std::make_unique<auth::SealingTransport>(std::move(device), keys_.clone(), sealer_,
                                                  envelope_type());
}

Nanos AuthenticatedTransport::flush(Nanos now) {
  const Nanos device_at = device_->flush(now);
  return ready_.empty() ? std::min(device_at, admission_.deadline()) : now;
}

Status AuthenticatedTransport::join(const Endpoint& group) {
  Status joined = device_->join(group);
  if (joined) groups_.push_back(group);
  return joined;
}

void AuthenticatedTransport::touch_memory(std::uint32_t frames, std::uint64_t bytes) {
  if (encrypt_) {
    decrypted_.touch(frames, bytes);
  } else {
    device_->touch_memory(frames, bytes);
  }
}

void AuthenticatedTransport::register_counters(Registry& registry, const std::string& node) const {
  device_->register_counters(registry, node);
  registry.add(node, "auth", auth_counters_);
  registry.add({node, "auth", "current_key",
                [keyring = keyring_] { return auth::key_id(keyring->load().current); }});
  registry.add(
      {node, "auth", "keys", [keyring = keyring_] { return keyring->load().spare ? 2U : 1U; }});
}

}  // namespace annulus::dataplane

COUNTER_NAMES(dataplane::AuthCounter, "sealed", "accepted", "accepted_unencrypted",
              "challenges_sent", "senders_admitted", "senders_evicted", "notices_received",
              "drop_malformed", "drop_wire_version", "drop_no_secret", "drop_unknown_key",
              "drop_misdirected", "drop_bad_tag", "drop_replayed", "drop_stale", "drop_over_budget",
              "drop_no_buffer");
