// The wire formats of a cluster that has a secret, and their parsers. Every datagram is an Envelope
// followed by a link packet, a bare frame or a Challenge. Only a Notice travels without one.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>

#include "dataplane/auth/cipher.h"
#include "dataplane/frame.h"
#include "dataplane/transport.h"

namespace annulus::dataplane::auth {

/// Drawn at random by each start of a sender.
using Salt = std::array<std::byte, 16>;

/// These stand where a frame has its message type.
constexpr std::uint8_t kAuthenticatedType = 0xfe;
constexpr std::uint8_t kEncryptedType = 0xfd;
constexpr std::uint8_t kChallengeType = 0xfc;
constexpr std::uint8_t kReportType = 0xfb;
/// The type of an answer to a greeting, to which no release replies.
constexpr std::uint8_t kNoticeType = 25;

/// The tag covers everything behind it. It also depends on the type, which is part of the nonce,
/// and on the source address and the cluster id, which are part of the key.
struct Envelope {
  u32le magic;  // This and the next two fields lie where every wire version has them.
  std::uint8_t version;
  std::uint8_t type;
  u16le flags;  // kNeedsSecret
  Tag tag;
  u32le to_address;
  u16le to_port;
  u16le key;     // See key_id().
  u64le number;  // Counts all datagrams under the salt, from 1.
  Salt salt;

  Endpoint to() const { return {to_address, to_port}; }
  Nonce nonce() const;
};
static_assert(sizeof(Envelope) == kEnvelopeBytes && alignof(Envelope) == 1);
constexpr std::size_t kTaggedFrom = offsetof(Envelope, to_address);

/// Asks a sender to show that it is running now, answers such a question, or both.
struct Challenge {
  std::uint8_t asks;
  std::uint8_t answers;
  u16le reserved;
  // The question.
  u64le asked_at;      // On the asker's clock.
  u64le remembers_ns;  // For this long, the asker has forgotten nothing that it accepted.
  // The answer.
  Salt asker;
  u64le echoed_at;
  u64le first_number;  // The asker cannot have accepted this or any later datagram before.
};
static_assert(sizeof(Challenge) == 52);

/// Why a datagram was refused, where a wrong setup is the likely cause.
enum class Mismatch : std::uint8_t {
  kWireVersion = 1,
  kNoSecret = 2,
  kUnknownKey = 3,
  kBadTag = 4
};

/// Says that a datagram was refused. It goes to that datagram's source with kNoticeType, and to the
/// local roles with kReportType. Anybody can forge or provoke one, so it only ever leads to a text.
struct Notice {
  u32le magic;
  std::uint8_t version;
  std::uint8_t type;
  u16le flags;    // kNeedsSecret
  u64le cluster;  // The cluster id of the side that refused.
  u16le detail;   // The wire version or the key id of the refused datagram.
  Mismatch mismatch;
  std::array<std::uint8_t, 61> reserved;
};
static_assert(sizeof(Notice) == kRecognizedBytesMin);

/// These return null unless the datagram is of this wire version and well-formed. They verify no
/// tag.
const Envelope* parse_envelope(ByteSpan datagram);
const Notice* parse_notice(ByteSpan datagram);
const Challenge* parse_challenge(ByteSpan body);

}  // namespace annulus::dataplane::auth
