#include "dataplane/auth/sealer.h"

#include <algorithm>
#include <utility>

#include "dataplane/prefetch.h"

namespace annulus::dataplane::auth {
namespace {

/// This holds a full burst at an MTU of 1,500, and two datagrams of any size.
constexpr std::size_t kHeadsBytes = std::size_t{192} * 1'024;

}  // namespace

Sealer::Sealer(Transport& device, KeySchedule& keys, const Salt& salt, AuthCounters& counters)
    : device_(device),
      keys_(keys),
      counters_(counters),
      name_{device.endpoint(), salt},
      body_bytes_max_(device.frame_bytes_max() - kEnvelopeBytes),
      heads_(kHeadsBytes) {}

Sealer::Sealer(Transport& device, KeySchedule& keys, const Sealer& first, AuthCounters& counters)
    : Sealer(device, keys, first.salt(), counters) {
  CHECK(name_ == first.name_);
  numbers_ = first.numbers_;
}

void Sealer::mark(Nanos now) {
  if (newer_.number != 0 && now - newer_.at < kMarkEvery) return;
  older_ = std::exchange(newer_, {now, numbers_->next.load()});
}

void Sealer::transmit(Nanos now, std::uint8_t type, std::span<TxFrame> datagrams) {
  mark(now);
  std::uint64_t number = numbers_->next.fetch_add(datagrams.size());
  const PacketKey& key = keys_.key(KeySchedule::kCurrentSlot, name_, key_);
  for (TxFrame& datagram : datagrams) {
    if (&datagram != &datagrams.back()) prefetch_packet((&datagram + 1)->payload.bytes());
    const std::size_t body_bytes = datagram.head.size() + datagram.payload.size();
    if (body_bytes > body_bytes_max_) {
      device_.counters()[TransportCounter::kTxDropTooLong].add();
      datagram.payload.reset();
      continue;
    }
    // A payload is shared and immutable, so encryption needs a copy of it. Authentication does not.
    const std::size_t bytes =
        sizeof(Envelope) + (type == kEncryptedType ? body_bytes : datagram.head.size());
    if (count_ == kBurst || heads_used_ + bytes > heads_.size()) flush(now);
    seal(key, type, number++, datagram, std::span(heads_).subspan(heads_used_, bytes));
    heads_used_ += bytes;
  }
  flush(now);
}

void Sealer::seal(const PacketKey& key, std::uint8_t type, std::uint64_t number, TxFrame& datagram,
                  std::span<std::byte> head) {
  auto& envelope = *reinterpret_cast<Envelope*>(head.data());
  envelope = {.magic = kFrameMagic,
              .version = kWireVersion,
              .type = type,
              .flags = kNeedsSecret,
              .tag = {},
              .to_address = datagram.to.address,
              .to_port = datagram.to.port,
              .key = keys_.current_id(),
              .number = number,
              .salt = name_.salt};
  const Nonce nonce = envelope.nonce();
  const std::span<std::byte> body = head.subspan(sizeof envelope);
  const ByteSpan payload = datagram.payload.bytes();
  if (type == kEncryptedType) {
    // One call on a copy is faster than a call for each of the two parts, except for jumbo frames.
    ByteSpan text = datagram.head;
    if (!payload.empty()) {
      std::copy(payload.begin(), payload.end(), std::copy(text.begin(), text.end(), body.begin()));
      text = body;
    }
    const ByteSpan header = head.first(sizeof envelope).subspan(kTaggedFrom);
    envelope.tag = key.encrypt(nonce, header, text, body.data());
    datagram.payload.reset();
  } else {
    std::copy(datagram.head.begin(), datagram.head.end(), body.begin());
    envelope.tag = key.authenticate(nonce, head.subspan(kTaggedFrom), payload);
  }
  burst_[count_++] = {datagram.to, head, std::move(datagram.payload), datagram.priority};
}

void Sealer::flush(Nanos now) {
  if (count_ == 0) return;
  counters_[AuthCounter::kSealed].add(count_);
  device_.transmit(now, {burst_.data(), count_});
  count_ = 0;
  heads_used_ = 0;
}

std::uint64_t Sealer::first_number_within(Nanos period, Nanos now) const {
  for (const Mark& mark : {older_, newer_}) {
    if (mark.number != 0 && now - mark.at <= period) return mark.number;
  }
  return numbers_->next.load();
}

}  // namespace annulus::dataplane::auth
