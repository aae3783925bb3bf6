#include "dataplane/auth/refusals.h"

#include <cstring>
#include <utility>

namespace annulus::dataplane::auth {
namespace {

AuthCounter counter_of(Mismatch mismatch) {
  switch (mismatch) {
    case Mismatch::kWireVersion:
      return AuthCounter::kDropWireVersion;
    case Mismatch::kNoSecret:
      return AuthCounter::kDropNoSecret;
    case Mismatch::kUnknownKey:
      return AuthCounter::kDropUnknownKey;
    case Mismatch::kBadTag:
      break;
  }
  return AuthCounter::kDropBadTag;
}

}  // namespace

void Refusals::on_no_envelope(const RxFrame& datagram, Nanos now) {
  const ByteSpan bytes = datagram.head.bytes();
  if (const Notice* const notice = parse_notice(bytes);
      notice != nullptr && notice->type == kNoticeType) {
    counters_[AuthCounter::kNoticesReceived].add();
    if (is_due(datagram.from, now)) report(datagram.from, *notice);
    return;
  }
  const auto* const header = reinterpret_cast<const FrameHeader*>(bytes.data());
  if (bytes.size() < sizeof(FrameHeader) || header->magic != kFrameMagic) {
    counters_[AuthCounter::kDropMalformed].add();
  } else if (header->version != kWireVersion) {
    on_mismatch(datagram, Mismatch::kWireVersion, header->version, now);
  } else {
    on_mismatch(datagram, Mismatch::kNoSecret, 0, now);
  }
}

void Refusals::on_mismatch(const RxFrame& datagram, Mismatch mismatch, std::uint16_t detail,
                           Nanos now) {
  counters_[counter_of(mismatch)].add();
  if (!is_due(datagram.from, now)) return;
  Notice notice{kFrameMagic, kWireVersion, kReportType, kNeedsSecret, cluster_, detail, mismatch};
  report(datagram.from, notice);
  // Answering an answer could go on for ever, and no real source is a multicast address.
  const std::uint8_t type = reinterpret_cast<const Envelope*>(datagram.head.data())->type;
  if (type == kNoticeType || datagram.from.multicast()) return;
  notice.type = kNoticeType;
  TxFrame answer{datagram.from, std::as_bytes(std::span(&notice, 1)), {}, Priority::kDatagram};
  device_.transmit(now, {&answer, 1});
}

bool Refusals::is_due(const Endpoint& source, Nanos now) {
  Source* unused = nullptr;
  for (Source& each : sources_) {
    if (now >= each.quiet_until) {
      unused = &each;
    } else if (each.endpoint == source) {
      return false;
    }
  }
  if (unused != nullptr) *unused = {source, now + kSecond};
  return unused != nullptr;
}

void Refusals::report(const Endpoint& source, const Notice& notice) {
  Slice copy = buffers_.allocate();
  if (!copy) return;
  copy.truncate(sizeof notice);
  std::memcpy(copy.mutable_data(), &notice, sizeof notice);
  reports_.push_back({source, std::move(copy), {}});
}

}  // namespace annulus::dataplane::auth
