// What proxies and replicas say to each other about pub/sub. A hub holds all subscriptions, and a
// log of messages. Each partition has one, in its first key class, so that a script can publish
// where it runs. A proxy with subscribers is a member of every hub, and reads each hub's log.
#pragma once

#include <cstdint>
#include <cstring>
#include <string_view>

#include "dataplane/wire_int.h"
#include "services/kv/kv_key_space.h"

namespace annulus::statemachine::kv::redis {

constexpr std::size_t kChannelBytesMax = 1'024;
constexpr std::uint32_t kHubLogBytesMax = 128U << 20U;
constexpr std::uint32_t kHubMembersMax = 256;
/// A member that has sent no update for this long is dropped with its subscriptions.
constexpr std::uint64_t kHubLeaseMs = 15'000;
/// Publishers do not wait for a member that has sent no update for this long.
constexpr std::uint64_t kHubPatienceMs = 2'000;
/// No member has this id.
constexpr std::uint64_t kNoHubMember = 0;

/// These numbers are stored.
enum class ChannelKind : std::uint8_t { kChannel = 0, kPattern = 1, kShardChannel = 2 };
constexpr std::size_t kChannelKinds = 3;

/// The name in kInternalSpace of the hub in a key class.
std::string_view hub_key(std::uint8_t key_class);

/// Its arguments are a HubRequest, and then any number of subscriptions: each a HubSubscription
/// with its name behind it. It renews the lease, and answers the number of the next message.
constexpr std::string_view kHubUpdateCommand = "pubsub-update";
/// Its argument is a HubRequest. It answers a bulk string: a HubReading, and then for each message
/// a HubRecord, a HubMessage, the channel and the payload. From feature level 3 on, it answers a
/// request of kNoHubMember with a HubBacklog. If the action is kDeliver, the first record is a
/// notice with kSourcesMark.
constexpr std::string_view kHubReadCommand = "pubsub-read";

enum class HubAction : std::uint8_t {
  kJoin = 0,         // as kSubscribe, but the member may be new
  kSubscribe = 1,    // It may add subscriptions, and so can be refused for lack of memory.
  kUnsubscribe = 2,  // It only changes subscriptions that exist.
  kLeave = 3,
  /// From level 4 on, replicas append the outputs of a batch in this way. One argument has
  /// them all, each a HubOutput with its channel and its payload.
  kDeliver = 4,
};

struct HubRequest {
  std::uint8_t key_class = 0;
  HubAction action{};
  u32le log_bytes_max{};  // Above this the oldest messages are dropped, read or not.
  u64le member{};
  u64le cursor{};  // The member has read all messages below this number.
};

struct HubSubscription {
  ChannelKind kind{};
  u32le clients{};  // of the member, from now on
};

struct HubOutput {
  ChannelKind kind{};
  u16le channel_bytes{};
  u32le payload_bytes{};
};

struct HubReading {
  u64le cursor;  // where to go on
  u64le log_next;
};
struct HubRecord {
  u64le number;
  u32le bytes;  // of what follows
};
struct HubMessage {
  u64le members;  // For each member that it is for, the bit with its id modulo 64 is set.
  ChannelKind kind;
  u16le channel_bytes;
};
/// A HubMessage with this `channel_bytes` is a notice that the log has dropped unread messages of
/// the channel that follows it. A proxy of release 0.3 must not deliver it as a message. It finds
/// the length impossible, and disconnects all of its subscribers.
constexpr std::uint16_t kMissedChannelMark = 0xffff;
/// In a HubMessage with this `channel_bytes`, `members` says how many key classes deliver their
/// outputs to this hub now. They begin with the hub's own class.
constexpr std::uint16_t kSourcesMark = 0xfffe;
static_assert(kMissedChannelMark > kChannelBytesMax && kSourcesMark > kChannelBytesMax);

struct HubBacklog {
  u64le bytes;    // that the slowest responsive member has not read
  u32le members;  // including those that do not respond
};

template <typename Wire>
std::string_view wire_text(const Wire& wire) {
  static_assert(alignof(Wire) == 1);
  return as_text(std::as_bytes(std::span{&wire, 1}));
}

/// Takes a struct off the front of `text`. Returns false if that is too short.
template <typename Wire>
bool take_wire(std::string_view& text, Wire& wire) {
  if (text.size() < sizeof wire) return false;
  std::memcpy(&wire, text.data(), sizeof wire);
  text.remove_prefix(sizeof wire);
  return true;
}

}  // namespace annulus::statemachine::kv::redis
