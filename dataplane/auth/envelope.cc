#include "dataplane/auth/envelope.h"

#include <cstring>

namespace annulus::dataplane::auth {
namespace {

template <typename Header>
const Header* header_of_this_version(ByteSpan datagram) {
  if (datagram.size() < sizeof(Header)) return nullptr;
  const auto* const header = reinterpret_cast<const Header*>(datagram.data());
  const bool valid = header->magic == kFrameMagic && header->version == kWireVersion &&
                     header->flags == kNeedsSecret;
  return valid ? header : nullptr;
}

}  // namespace

Nonce Envelope::nonce() const {
  Nonce nonce{};
  std::memcpy(nonce.data(), &number, sizeof number);
  nonce[sizeof number] = std::byte{type};
  return nonce;
}

const Envelope* parse_envelope(ByteSpan datagram) {
  const auto* const envelope = header_of_this_version<Envelope>(datagram);
  if (envelope == nullptr || datagram.size() == sizeof(Envelope)) return nullptr;
  const bool known = envelope->type == kAuthenticatedType || envelope->type == kEncryptedType ||
                     envelope->type == kChallengeType;
  return known ? envelope : nullptr;
}

const Notice* parse_notice(ByteSpan datagram) {
  const auto* const notice = header_of_this_version<Notice>(datagram);
  if (notice == nullptr || datagram.size() != sizeof(Notice)) return nullptr;
  const bool valid = (notice->type == kNoticeType || notice->type == kReportType) &&
                     notice->mismatch >= Mismatch::kWireVersion &&
                     notice->mismatch <= Mismatch::kBadTag &&
                     notice->reserved == decltype(notice->reserved){};
  return valid ? notice : nullptr;
}

const Challenge* parse_challenge(ByteSpan body) {
  if (body.size() != sizeof(Challenge)) return nullptr;
  const auto* const challenge = reinterpret_cast<const Challenge*>(body.data());
  const bool valid = challenge->asks <= 1 && challenge->answers <= 1 && challenge->reserved == 0;
  return valid ? challenge : nullptr;
}

}  // namespace annulus::dataplane::auth
