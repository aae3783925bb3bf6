// The setting notify-keyspace-events. A proxy puts it into the head of each write while it is on,
// and the engine corrects the heads of all other writes (statemachine/batch/enforced_settings.h).
// So the service needs no state to know whether a command publishes events.
#pragma once

#include <array>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "services/kv/kv_command.h"
#include "services/redis/command.h"

namespace annulus::statemachine::kv::redis {

struct BodyHead;

using EventMask = std::uint16_t;

/// These numbers are sent.
enum EventFlag : EventMask {
  kGenericEvents = 1U << 0U,
  kStringEvents = 1U << 1U,
  kListEvents = 1U << 2U,
  kSetEvents = 1U << 3U,
  kHashEvents = 1U << 4U,
  kSortedSetEvents = 1U << 5U,
  kExpiredEvents = 1U << 6U,
  kStreamEvents = 1U << 7U,
  kKeyspaceChannels = 1U << 8U,  // __keyspace@0__:key, with the event as the message
  kKeyeventChannels = 1U << 9U,  // __keyevent@0__:event, with the key as the message
  kNewKeyEvents = 1U << 10U,
  kEvictedEvents = 1U << 11U,  // No head has room for it, so it is part of the EvictionRule.
  kModuleEvents = 1U << 12U,   // There are no modules, so these never occur.
  /// This is no letter of the setting. Proxies add it, and only logs of level 3 lack it.
  kAsOutputs = 1U << 13U,
};

/// Says how an event depends on whether its key exists after the command. A key that the command
/// has created gets "new" before the event, and one that it has removed gets "del" after it.
enum class EventStyle : std::uint8_t {
  kChange,
  kResult,     // An empty result removes the key, and then "del" is the only event.
  kDeparture,  // The key has got another name, which is no "del".
  kArrival,    // It is a result that replaces the key, which is "new" even if it existed before.
};

/// The command removes some expired keys, publishes their events, and answers 1 if there may be
/// more. Logs of level 3 have it in place of a tick's sweep while these events were on.
constexpr std::string_view kExpireKeysCommand = "expire-keys";

/// Reads Redis's letters, such as "KEA". Returns nothing if one is not supported.
std::optional<EventMask> parse_events(std::string_view letters);
std::string describe_events(EventMask events);
/// Returns 0 if the setting publishes nothing, because it names no channel or no class of events.
EventMask effective_events(EventMask events);

/// Whether any event but "expired" and "evicted" is wanted.
inline bool wants_changes(EventMask events) {
  return (events & ~(kExpiredEvents | kEvictedEvents | kKeyspaceChannels | kKeyeventChannels |
                     kAsOutputs)) != 0;
}

/// Returns whether a command is to be sent with the setting. A message is an output if events are,
/// so that it keeps its order with them.
inline bool carries_events(const CommandInfo& command, EventMask events) {
  return events != 0 && command.has(kWrites) &&
         (command.keys.first != 0 || command.find_keys != nullptr) &&
         ((events & kAsOutputs) != 0 || command.group != "pubsub");
}
/// `events` are effective ones.
void set_events(BodyHead& head, EventMask events);
EventMask events_of(const BodyHead& head);

// A native command has only the flags that concern it, in its kEventBits: g, $, x, K, E and n.
/// `events` have kAsOutputs.
inline void set_native_events(std::span<std::byte> body, EventMask events) {
  body[offsetof(KvHead, wide)] |= static_cast<std::byte>(
      (events & 0x03U) << 2U | (events & 0x40U) >> 2U | (events & 0x700U) >> 3U);
}
inline EventMask events_of(const KvCommand& command) {
  const unsigned bits = command.events;
  return static_cast<EventMask>((bits >> 2U & 0x03U) | (bits << 2U & 0x40U) |
                                (bits << 3U & 0x700U) | kAsOutputs);
}

// A tick changes no string, so its bit for $ stands for h.
constexpr EventMask kEventsOfTicks = kExpiredEvents | kHashEvents | kGenericEvents;
inline void set_tick_events(std::span<std::byte> body, EventMask events) {
  const unsigned for_hashes = (events & kHashEvents) != 0 ? unsigned{kStringEvents} : 0U;
  set_native_events(body, static_cast<EventMask>((events & ~unsigned{kStringEvents}) | for_hashes));
}
inline EventMask events_of_tick(const KvCommand& tick) {
  const EventMask events = events_of(tick);
  return (events & kStringEvents) != 0 ? static_cast<EventMask>(events | kHashEvents) : events;
}

/// Returns the first bytes of a write as they must be for it to publish these effective events, as
/// outputs. `body` has at least so many bytes.
std::array<std::byte, 4> start_with_events(Bytes body, EventMask events);
/// See OutputReceiver::deciding_bits().
std::optional<std::array<std::byte, 4>> bits_deciding_events(Bytes body, EventMask events);

/// The classes of events that a native write may raise, apart from kExpiredEvents.
constexpr EventMask possible_events(KvOp op) {
  switch (op) {
    case KvOp::kPut:
    case KvOp::kPutMany:
    case KvOp::kIncrement:
    case KvOp::kAppend:
    case KvOp::kWriteRange:
    case KvOp::kWriteBit:
    case KvOp::kCompareAndSet:
    case KvOp::kAddDecimal:
      return kStringEvents | kNewKeyEvents;
    case KvOp::kPutTimed:
      return kStringEvents | kNewKeyEvents | kGenericEvents;
    default:
      return kGenericEvents;
  }
}

}  // namespace annulus::statemachine::kv::redis
